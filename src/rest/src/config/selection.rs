//! The parameters by which a client selects its release.

use std::collections::BTreeMap;

use configuration::rollout::{Client, check_labels};
use configuration::selection::Selection;
use configuration::set::{ConfigSet, check_client};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::problem::Problem;

/// The parameters of a [`Selection`].
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct SelectionParams {
    /// Name of the client: decides which steps of a rollout include it
    client: Option<String>,
    /// Labels of the client: `zone:a,tier:web`
    client_labels: Option<String>,
}

impl SelectionParams {
    /// Checks the parameters of a request for `set`.
    pub(crate) fn into_selection(self, set: ConfigSet) -> Result<Selection, Problem> {
        let client = match (self.client, self.client_labels) {
            (None, None) => None,
            (None, Some(_)) => {
                return Err(Problem::invalid(
                    "client_labels has no meaning without client",
                ));
            }
            (Some(name), labels) => {
                check_client(&name)?;
                let labels = parse_labels(&labels.unwrap_or_default())?;
                Some(Client { name, labels })
            }
        };
        Ok(Selection { set, client })
    }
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
