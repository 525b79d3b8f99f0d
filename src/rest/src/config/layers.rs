//! Reads a client's choice of layers from its query, and the pointers of those layers from the
//! store.

use std::collections::BTreeMap;

use configuration::layers::{Pointers, Selection, SelectionOptions};
use configuration::rollout::{Client, check_labels};
use configuration::set::{ConfigSet, check_client, parse_version};
use model::{Identity, KeyRange, RangeRequest, Revision};

use crate::problem::Problem;
use crate::request::query::Query;
use crate::state::Rest;

/// Reads the parameters that select layers and releases.
pub(crate) fn selection_of(set: ConfigSet, query: &mut Query) -> Result<Selection, Problem> {
    let split = |list: String| list.split(',').map(str::to_owned).collect();
    let options = SelectionOptions {
        cluster: query.text("cluster")?,
        layers: query.text("layers")?.map(split),
        label: query.text("label")?,
        version: query
            .text("version")?
            .map(|text| parse_version(&text))
            .transpose()?,
        client: client_of(query)?,
    };
    Ok(Selection::new(&set, options)?)
}

/// Reads parameters `client` and `client_labels`.
fn client_of(query: &mut Query) -> Result<Option<Client>, Problem> {
    let labels = query
        .text("client_labels")?
        .map(|text| parse_labels(&text))
        .transpose()?;
    let Some(name) = query.text("client")? else {
        return match labels {
            None => Ok(None),
            Some(_) => Err(Problem::invalid(
                "client_labels has no meaning without client",
            )),
        };
    };
    check_client(&name)?;
    Ok(Some(Client {
        name,
        labels: labels.unwrap_or_default(),
    }))
}

/// `name:value,name:value`.
pub(crate) fn parse_labels(text: &str) -> Result<BTreeMap<String, String>, Problem> {
    let mut labels = BTreeMap::new();
    for pair in text.split(',').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair
            .split_once(':')
            .ok_or_else(|| Problem::invalid("labels are name:value,name:value"))?;
        labels.insert(name.to_owned(), value.to_owned());
    }
    check_labels(&labels)?;
    Ok(labels)
}

/// A text that is the same for all clients that follow the same label of the same layers.
pub(crate) fn name_of(selection: &Selection) -> String {
    let set = selection.set();
    let mut names = vec![set.namespace.as_str(), &set.app, &set.env, &selection.label];
    names.extend(selection.layers.iter().map(|layer| layer.env.as_str()));
    // No name has a slash.
    names.join("/")
}

/// Reads the newest pointers, and returns their revision. The read is linearizable.
pub(crate) async fn read_pointers(
    rest: &Rest,
    caller: &Identity,
    selection: &Selection,
) -> Result<(Revision, Pointers), Problem> {
    rest.handle
        .confirm_reads()
        .await
        .map_err(Problem::of_read)?;
    local_pointers(rest, caller, selection, Revision::ZERO).await
}

/// Reads the pointers from this member at revision `at`, and returns the revision. Zero is the
/// newest.
pub(crate) async fn local_pointers(
    rest: &Rest,
    caller: &Identity,
    selection: &Selection,
    mut at: Revision,
) -> Result<(Revision, Pointers), Problem> {
    let mut pointers = Pointers::default();
    let parts = selection.pointers();
    for (layer, set) in selection.layers.iter().enumerate() {
        for part in &parts {
            let key = RangeRequest::new(KeyRange::Single(set.key(part)));
            let read = rest
                .at(caller, at)
                .range(key)
                .await
                .map_err(Problem::of_read)?;
            // Reads all keys at the revision of the first read.
            if at == Revision::ZERO {
                at = read.revision;
            }
            pointers.set(
                selection,
                layer,
                part,
                read.kvs.first().map(|kv| &*kv.value),
            );
        }
    }
    Ok((at, pointers))
}

#[cfg(test)]
mod tests {
    use recipes::names::Namespace;

    use super::*;

    fn selection(query: &str) -> Result<Selection, Problem> {
        let set = ConfigSet::parse(Namespace::default(), "shop", "prod").unwrap();
        let mut query = Query::parse(query).unwrap();
        let selection = selection_of(set, &mut query)?;
        query.finish()?;
        Ok(selection)
    }

    #[test]
    fn layers_are_those_asked_for() {
        let envs = |query: &str| {
            selection(query).map(|selection| {
                selection
                    .layers
                    .iter()
                    .map(|set| set.env.clone())
                    .collect::<Vec<_>>()
                    .join(" ")
            })
        };
        assert_eq!(envs("").unwrap(), "base prod");
        assert_eq!(envs("cluster=eu").unwrap(), "base prod prod.eu");
        assert_eq!(envs("layers=common,prod").unwrap(), "common prod");
        for query in [
            "layers=base",
            "layers=prod,prod",
            "layers=",
            "layers=prod&cluster=eu",
            "cluster=a/b",
            "layers=prod,1,2,3,4,5,6,7,8",
            "label=a&version=1",
            "client_labels=a:b",
            "client=a&client_labels=ab",
            "label=a/b",
        ] {
            assert!(envs(query).is_err(), "{query}");
        }
    }
}
