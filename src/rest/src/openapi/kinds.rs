//! Generates the OpenAPI operation groups (tags) and the table in `docs/recipes.md` from the rows
//! in `recipes/src/resource_kind.rs`.

use recipes::ResourceKind;
use utoipa::openapi::OpenApi;
use utoipa::openapi::tag::TagBuilder;

/// Points from the recipes that most people start with to the rules for using them.
const PROTOCOL: &str = "\n\nYour claim lasts for as long as you \
     [repeat the request](#description/holding-a-lock) that made it.";

/// The most popular groups, in display order.
const FIRST: [&str; 4] = ["locks", "elections", "configuration", "sessions"];

/// Adds a description to each recipe's group, then sorts all of the groups and gives them titles.
/// Recipes are ordered by kind, and each kind's tag is its directory name.
pub(crate) fn add_tags(api: &mut OpenApi) {
    let mut tags = Vec::from(ResourceKind::ALL.map(|kind| {
        let mut description = kind.description().to_owned();
        if matches!(kind, ResourceKind::Locks | ResourceKind::Elections) {
            description += PROTOCOL;
        }
        TagBuilder::new()
            .name(kind.folder())
            .description(Some(description))
            .build()
    }));
    tags.extend(api.tags.take().unwrap_or_default());
    tags.sort_by_key(|tag| {
        let position = FIRST.iter().position(|name| *name == tag.name);
        position.unwrap_or(FIRST.len())
    });
    for tag in &mut tags {
        let extensions = tag.extensions.get_or_insert_default();
        extensions.insert("x-displayName".to_owned(), title(&tag.name).into());
    }
    api.tags = Some(tags);
}

/// Returns a group's display name on `/docs`.
fn title(tag: &str) -> String {
    match tag {
        "rw-locks" => "Read-write locks".to_owned(),
        "kv" => "Keys".to_owned(),
        "watch" => "Watches".to_owned(),
        word => word[..1].to_ascii_uppercase() + &word[1..],
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::ROUTES;
    use crate::openapi::tests::{check_file, document};

    #[test]
    fn main_recipe_tags_are_listed_first() {
        let api = serde_json::to_value(document()).unwrap();
        let titles = [0, 1, 2, 3].map(|index| &api["tags"][index]["x-displayName"]);
        assert_eq!(
            titles.map(|title| title.as_str().unwrap()),
            ["Locks", "Elections", "Configuration", "Sessions"]
        );
    }

    #[test]
    fn recipe_table_lists_every_kind() {
        let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
        let rows = ResourceKind::ALL.map(|kind| {
            let (name, need) = kind.name_and_need();
            let (article, name) = name.split_once(' ').unwrap();
            let page = match kind {
                ResourceKind::RwLocks => "semaphore",
                _ => name,
            };
            format!("| {need} | {article} [{name}](recipes/{page}.md) |\n")
        });
        let text = std::fs::read_to_string(docs.join("recipes.md")).unwrap();
        let head = "|---|---|\n";
        let (before, table) = text.split_once(head).unwrap();
        let (_, after) = table.split_once("\n\n").unwrap();
        check_file(
            "docs/recipes.md",
            &[before, head, &rows.concat(), "\n", after].concat(),
        );
    }

    #[test]
    fn search_covers_every_resource_kind() {
        let lists = ROUTES.iter().filter(|route| route.list_fields.is_some());
        let mut kinds: Vec<_> = lists
            .filter_map(|route| route.operation.facts.target.resource_kind())
            .collect();
        kinds.sort();
        assert_eq!(kinds, ResourceKind::ALL);
    }
}
