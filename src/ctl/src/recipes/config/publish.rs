//! Publishes releases for the `set`, `rollback`, and `apply` subcommands. We skip a release if it
//! wouldn't change anything.

use client::Method;
use rest_model::{PatchKind, PatchOperation, ReleaseCheck, ReleasedDocument};
use serde_json::{Value, json};

use crate::confirmation::ask_to_continue;
use crate::context::Context;
use crate::exit::Exit;
use crate::flags::Release;
use crate::printable;
use crate::recipes::config::diff::changes;
use crate::recipes::config::rollout;
use crate::recipes::rest::{Document, cell, effective_namespace, parse, request};

pub(crate) struct Publication<'a> {
    context: &'a Context,
    set: &'a str,
    flags: &'a Release,
    body: Value,
    expected_newest: Option<u64>,
    /// The keys that the release deletes without the user having asked for it.
    unconfirmed: Vec<&'a str>,
    /// The secrets that the release replaces without the user having asked for it.
    replaced: Vec<&'a str>,
}

impl<'a> Publication<'a> {
    /// Prepares to publish a release with the content specified in `body`.
    pub(crate) fn new(
        context: &'a Context,
        set: &'a str,
        flags: &'a Release,
        mut body: Value,
    ) -> Self {
        body["message"] = json!(flags.message);
        body["abort_rollout"] = json!(flags.abort_rollout);
        body["rollout"] = json!(plan(flags));
        Self {
            context,
            set,
            flags,
            body,
            expected_newest: None,
            unconfirmed: Vec::new(),
            replaced: Vec::new(),
        }
    }

    /// Requires `version` to be the newest release. A version of 0 means that there must be no
    /// releases yet.
    pub(crate) fn after(mut self, version: u64) -> Self {
        self.expected_newest = Some(version);
        self
    }

    /// Asks for confirmation before publishing, if the release deletes any `keys`.
    pub(crate) fn asking_to_delete(mut self, keys: Vec<&'a str>) -> Self {
        self.unconfirmed = keys;
        self
    }

    /// Asks for confirmation before publishing, if the release replaces any `secrets`.
    pub(crate) fn asking_to_replace(mut self, secrets: Vec<&'a str>) -> Self {
        self.replaced = secrets;
        self
    }

    /// Sets a field that the user asked for, if they did. Older members reject fields that they
    /// don't know, even null ones.
    pub(crate) fn with(mut self, field: &str, value: Option<impl Into<Value>>) -> Self {
        if let Some(value) = value {
            self.body[field] = value.into();
        }
        self
    }

    /// Publishes the release, unless this is a dry run, and prints the changes.
    pub(crate) async fn run(&self) -> Result<(), Exit> {
        let mut json = self.check().await?;
        let mut planned: ReleaseCheck = parse(&json)?;
        let namespace = effective_namespace(self.context).await?;
        let namespace = namespace.name();
        if planned.unchanged {
            return self.context.out.show(&Document {
                json: json!({ "version": planned.base, "namespace": namespace, "changes": [] }),
                text: format!("no changes since {}\n", title(planned.base, namespace)),
            });
        }
        if planned.base.is_none() && planned.changes.is_empty() {
            return Err(Exit::absent(format!(
                "the first release of {} must contain at least one item",
                self.set
            )));
        }
        self.confirm()?;
        if !self.flags.dry_run {
            return self.publish(namespace).await;
        }
        eprintln!("dry run: nothing was published");
        self.hide_exposed(&mut json, &mut planned.changes);
        json["namespace"] = namespace.into();
        let text = changes(&planned.changes, planned.schema_change.as_ref());
        self.context.out.show(&Document { json, text })
    }

    async fn publish(&self, namespace: &str) -> Result<(), Exit> {
        let mut json = self.release().await?;
        let mut released: ReleasedDocument = parse(&json)?;
        self.hide_exposed(&mut json, &mut released.changes);
        json["namespace"] = namespace.into();
        warn_of_plaintext(&released.shown_in);
        if let Some(warning) = &released.warning {
            eprintln!("warning: {}", printable::line(warning));
        }
        let version = released.about.version;
        let mut text = title(Some(version), namespace) + "\n";
        text += &changes(&released.changes, released.schema_change.as_ref());
        if plan(self.flags).is_some() && !self.flags.wait {
            let rollout = rollout::read(self.context, self.set).await?;
            text += &rollout::lines(&parse(&printable::json(&rollout))?);
            json["rollout"] = rollout;
        }
        self.context.out.show(&Document { json, text })?;
        if self.flags.wait {
            rollout::watch_rollout(self.context, self.set, version).await?;
        }
        Ok(())
    }

    /// Lists the unconfirmed changes and, unless this is a dry run, asks whether to continue.
    fn confirm(&self) -> Result<(), Exit> {
        if self.unconfirmed.is_empty() && self.replaced.is_empty() {
            return Ok(());
        }
        list_keys("This release deletes the following keys", &self.unconfirmed);
        list_keys(
            "This release replaces the following secrets (pass --keep-secrets to keep them)",
            &self.replaced,
        );
        if self.flags.dry_run {
            eprintln!("To publish it from a script, pass --yes or --prune.");
            return Ok(());
        }
        ask_to_continue().map_err(|error| Exit::failed(error.to_string()))
    }

    async fn check(&self) -> Result<Value, Exit> {
        let path = format!("configs/{}/release-checks", self.set);
        let request = request(self.context, Method::POST, &path)?.json(&self.body);
        Ok(request.await?.json()?)
    }

    async fn release(&self) -> Result<Value, Exit> {
        let path = format!("configs/{}/releases", self.set);
        let request = request(self.context, Method::POST, &path)?.json(&self.body);
        let request = match self.expected_newest {
            None => request,
            Some(0) => request.header("if-none-match", "*"),
            Some(version) => request.header("if-match", &format!("\"{version}\"")),
        };
        Ok(request.await?.json()?)
    }

    /// Hides the old values of the keys that become secret, if they may be the new values too.
    fn hide_exposed(&self, json: &mut Value, changes: &mut [PatchOperation]) {
        if self.body["allow_exposed"] == true {
            for change in &mut *changes {
                if change.op == PatchKind::Replace && change.value == Some(Value::Null) {
                    change.old = Some(Value::Null);
                }
            }
            json["changes"] = json!(changes);
        }
    }
}

/// Returns whether the release in `body` touches `key`.
pub(super) fn is_named(body: &Value, key: &str) -> bool {
    body["changes"].get(key).is_some() || body["files"].get(key).is_some()
}

fn list_keys(heading: &str, keys: &[&str]) {
    if !keys.is_empty() {
        eprintln!("{heading}:");
    }
    for key in keys {
        eprintln!("  {}", printable::line(key));
    }
}

/// Names the releases that have a secret's key in plaintext. The member only rejects their values
/// when the key first becomes secret.
fn warn_of_plaintext(releases: &[u64]) {
    if !releases.is_empty() {
        let plural = if releases.len() == 1 { "" } else { "s" };
        let versions: Vec<String> = releases.iter().map(u64::to_string).collect();
        eprintln!(
            "warning: an earlier value of a secret is still visible in release{plural} {}; don't \
             reuse that value",
            versions.join(", ")
        );
    }
}

/// Returns the rollout plan that the flags describe, if any. The server fills in defaults for null
/// fields.
fn plan(flags: &Release) -> Option<Value> {
    (!flags.canary.is_empty() || flags.bake.is_some()).then(|| {
        json!({
            "canaries": Vec::from_iter(flags.canary.iter().map(|pattern| pattern.trim())),
            "bake": flags.bake,
            "timeout": flags.stage_timeout,
            "max_failures": flags.max_failures,
            "allow_restarts": flags.allow_restarts,
        })
    })
}

/// Formats a release's title. We include the namespace because a release published to the wrong
/// namespace succeeds but never reaches any clients.
fn title(version: Option<u64>, namespace: &str) -> String {
    format!("release {} in namespace {namespace}", cell(version))
}
