//! Derives an operation's summary and description from its handler's doc comment.
//!
//! The first sentence becomes the summary, so it should be a short title in the imperative.
//! Handlers that serve several kinds of resources can write `{kind}` for a phrase like "a lock" and
//! `{kinds}` for "locks".

use server::Callers;
use utoipa::openapi::path::Operation;

use crate::operation::{Facts, Retry};

/// Moves everything after the first sentence into the description, then appends the retry rule and
/// the required scope.
pub(super) fn finish(operation: &mut Operation, facts: Facts) {
    let mut paragraph = operation
        .summary
        .take()
        .unwrap_or_default()
        .replace('\n', " ");
    if let Some(kind) = facts.target.resource_kind() {
        let (name, _) = kind.name_and_need();
        paragraph = paragraph
            .replace("{kind}", name)
            .replace("{kinds}", &plural(name));
    }
    let (summary, rest) = paragraph.split_once(". ").unwrap_or((&paragraph, ""));
    let description = operation.description.take().unwrap_or_default();
    let scope = format!("**Scope:** {}.", scope(facts));
    let mut paragraphs = vec![rest, &description, retries(facts), &scope];
    paragraphs.retain(|paragraph| !paragraph.is_empty());
    operation.summary = Some(summary.trim_end_matches('.').to_owned());
    operation.description = Some(paragraphs.join("\n\n"));
}

/// Converts a name that starts with an article to its plural, dropping the article.
fn plural(name: &str) -> String {
    let noun = name.split_once(' ').map_or(name, |(_, noun)| noun);
    let ending = if noun.ends_with("ch") { "es" } else { "s" };
    format!("{noun}{ending}")
}

fn retries(facts: Facts) -> &'static str {
    match facts.retry {
        Retry::Harmless if !facts.is_write() => "",
        Retry::Harmless => "**Retries:** always safe.",
        Retry::IdempotencyKey => {
            "**Retries:** safe only if you send the same `Idempotency-Key` with every attempt."
        }
        Retry::Never => {
            "**Retries:** never retry if the outcome is unknown, since the request could take \
             effect twice."
        }
    }
}

fn scope(facts: Facts) -> String {
    let scope = facts.scope_verb.and_then(|verb| facts.target.scope(verb));
    match (scope, facts.callers) {
        (Some(scope), _) if facts.target.accepts_any_kind() => {
            format!("`{scope}`, or the equivalent scope for another kind of resource")
        }
        (Some(scope), _) => format!("`{scope}`"),
        (None, Callers::Admins) => "`cluster:admin`".to_owned(),
        (None, Callers::Everybody) => "none (no access token required)".to_owned(),
        (None, _) => "any valid access token".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::openapi::tests::{all_operations, document};

    #[test]
    fn summaries_are_distinct_short_imperatives() {
        let mut seen = BTreeSet::new();
        let wrong: Vec<_> = all_operations(&mut document())
            .into_iter()
            .map(|(_, operation)| operation.summary.unwrap())
            .filter(|summary| {
                let verb = summary.split(' ').next().unwrap();
                !(1..=50).contains(&summary.chars().count())
                    || verb.ends_with('s')
                    || summary.contains(['`', '{', '*', ',', ':'])
                    || !seen.insert(summary.clone())
            })
            .collect();
        assert!(wrong.is_empty(), "{wrong:#?}");
    }

    #[test]
    fn operation_text_mentions_resource_kind_and_scope() {
        let mut paths = document().paths.paths;
        let mut post = |path| paths.remove(path).unwrap().post.unwrap();
        let claim = post("/semaphores/{name}/claims");
        assert_eq!(
            claim.summary.unwrap(),
            "Acquire a semaphore with keepalives"
        );
        assert!(claim.description.unwrap().ends_with("`sync:acquire`."));
        assert!(
            post("/tokens")
                .description
                .unwrap()
                .ends_with("`cluster:admin`.")
        );
    }
}
