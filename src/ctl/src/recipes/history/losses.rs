//! Lists a namespace's losses, which is what `history` does when it isn't given a name.

use rest_model::{Loss, Losses, Timestamp};
use serde::Serialize;
use serde_json::Value;

use crate::context::Context;
use crate::exit::Exit;
use crate::printable;
use crate::recipes::history::{COLUMNS, cells, line};
use crate::recipes::rest::{escaped, explain_empty, list_item, pages, parse};
use crate::show::{Show, Style, Table};

/// The losses from every page.
#[derive(Default, Serialize)]
struct AllLosses {
    #[serde(rename = "losses")]
    json: Vec<Value>,
    #[serde(skip)]
    losses: Vec<Loss>,
    complete_since: Option<Timestamp>,
}

/// Prints the losses, newest first. If there's a `kind`, it's either `lock` or `election`.
pub(crate) async fn list_losses(
    context: &Context,
    kind: Option<&str>,
    holder: Option<&str>,
) -> Result<(), Exit> {
    let kinds = match kind {
        Some("election") => "elections",
        Some(_) => "locks,rw-locks,semaphores",
        None => "locks,rw-locks,semaphores,elections",
    };
    let holder = holder.map(|holder| format!("&holder={}", escaped(holder)));
    let path = format!("losses?kind={kinds}{}", holder.unwrap_or_default());
    let mut all = AllLosses::default();
    for page in pages(context, &path).await? {
        let page: Losses<Value> = parse(&page)?;
        all.json.extend(page.items);
        all.complete_since = all.complete_since.max(page.complete_since);
    }
    all.losses = all.json.iter().map(parse).collect::<Result<_, _>>()?;
    if all.losses.is_empty() {
        explain_empty(context).await;
    }
    context.out.show(&all)
}

impl Show for AllLosses {
    fn simple(&self, _: Style) -> Vec<u8> {
        let loss_line = |loss: &Loss| {
            let resource = format!("{} {}, ", singular(loss), list_item(&loss.named.name));
            printable::line(&resource) + &line(&loss.hold)
        };
        let mut text: String = self.losses.iter().map(loss_line).collect();
        if text.is_empty() {
            text += "no losses found\n";
        }
        if let Some(since) = self.complete_since {
            text += &format!("losses are complete since {since}\n");
        }
        text.into_bytes()
    }

    fn json(&self, _: Style) -> Option<String> {
        serde_json::to_string(self).ok()
    }

    fn table(&self) -> Option<Table> {
        let row = |loss: &Loss| {
            let resource = [singular(loss).to_owned(), loss.named.name.clone()];
            let hold = cells(&loss.hold).map(Option::unwrap_or_default);
            resource.into_iter().chain(hold).collect()
        };
        Some(Table {
            head: ["kind", "resource"].into_iter().chain(COLUMNS).collect(),
            rows: self.losses.iter().map(row).collect(),
        })
    }
}

fn singular(loss: &Loss) -> &str {
    loss.kind.strip_suffix('s').unwrap_or(&loss.kind)
}
