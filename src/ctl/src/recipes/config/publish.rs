//! Publishes a release for the commands `publish`, `rollback` and `apply`, if it changes anything.

use client::Method;
use serde_json::{Value, json};

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::Release;
use crate::printable;
use crate::recipes::config::draft::changes;
use crate::recipes::config::rollout;
use crate::recipes::rest::{Document, Exact, effective_namespace, plain, request};

/// A request for a release.
pub(crate) struct Publication<'a> {
    context: &'a Context,
    set: &'a str,
    flags: &'a Release,
    body: Value,
    expected_newest: Option<u64>,
}

impl<'a> Publication<'a> {
    /// `body` names the content of the release.
    pub(crate) fn new(
        context: &'a Context,
        set: &'a str,
        flags: &'a Release,
        mut body: Value,
    ) -> Self {
        body["message"] = json!(flags.message);
        body["abort_rollout"] = json!(flags.abort_rollout);
        if !flags.steps.is_empty() {
            body["rollout"] = plan(flags);
        }
        Self {
            context,
            set,
            flags,
            body,
            expected_newest: None,
        }
    }

    /// Publishes only if `version` is the newest release; 0: only if there is none.
    pub(crate) fn after(mut self, version: u64) -> Self {
        self.expected_newest = Some(version);
        self
    }

    /// Validates the release, and prints its changes.
    pub(crate) async fn preview(&self) -> Result<(), Exit> {
        let planned = self.check().await?;
        if planned["unchanged"] == true {
            return self.show_unchanged(&planned);
        }
        self.context.out.show(&Exact(Document {
            json: planned,
            lines: changes,
        }))
    }

    /// Publishes the release, and prints its changes.
    pub(crate) async fn publish(&self) -> Result<(), Exit> {
        let planned = self.check().await?;
        if planned["unchanged"] == true {
            return self.show_unchanged(&planned);
        }
        if planned["changes"] == json!([]) {
            self.check_without_changes(&planned)?;
        }
        let mut released = self.release().await?;
        released["namespace"] = planned["namespace"].clone();
        warn_of_secrets(&released);
        if let Some(warning) = released["warning"].as_str() {
            eprintln!("warning: {}", printable::line(warning));
        }
        let version = released["version"].clone();
        if !self.flags.steps.is_empty() && !self.flags.wait {
            released["rollout"] = rollout::read(self.context, self.set).await?;
        }
        self.context.out.show(&Exact(Document {
            json: released,
            lines,
        }))?;
        if self.flags.wait {
            rollout::follow(self.context, self.set, &version).await?;
        }
        Ok(())
    }

    /// Refuses a release without changed items if it is most likely a mistake.
    fn check_without_changes(&self, planned: &Value) -> Result<(), Exit> {
        if planned["base"].is_null() {
            return Err(Exit::absent(format!(
                "{set} has no items to publish; add some with \"quorate config set {set} \
                 KEY=VALUE --ns {namespace}\"",
                set = self.set,
                namespace = plain(&planned["namespace"])
            )));
        }
        let is_of_draft = self.body.get("draft_revision").is_some();
        if self.flags.abort_rollout && is_of_draft && planned["schema_change"].is_null() {
            return Err(Exit::conflict(
                "the draft has no other changes than those of the rollout; use \"config rollout\" \
                 with the same --ns and the action \"promote\" to give them to all clients, or \
                 \"abort\" to withdraw them",
            ));
        }
        Ok(())
    }

    async fn check(&self) -> Result<Value, Exit> {
        let path = format!("configs/{}/release-checks", self.set);
        let request = request(self.context, Method::POST, &path)?.json(&self.body);
        let mut planned = Value::Object(request.await?.json()?);
        planned["namespace"] = effective_namespace(self.context).await?.name().into();
        Ok(planned)
    }

    async fn release(&self) -> Result<Value, Exit> {
        let path = format!("configs/{}/releases", self.set);
        let request = request(self.context, Method::POST, &path)?.json(&self.body);
        let request = match self.expected_newest {
            None => request,
            Some(0) => request.header("if-none-match", "*"),
            Some(version) => request.header("if-match", &format!("\"{version}\"")),
        };
        Ok(Value::Object(request.await?.json()?))
    }

    fn show_unchanged(&self, planned: &Value) -> Result<(), Exit> {
        self.context.out.show(&Document {
            json: json!({
                "version": planned["base"],
                "namespace": planned["namespace"],
                "changes": [],
            }),
            lines: |live| format!("nothing has changed since {}\n", title(live)),
        })
    }
}

/// Names the secrets that a rollback has changed. The diff cannot show that a value is an old one.
fn warn_of_secrets(released: &Value) {
    for key in released["changed_secrets"].as_array().into_iter().flatten() {
        eprintln!(
            "warning: the rollback has changed the secret {}; if its earlier value is revoked or \
             has leaked, set a new one",
            printable::line(&plain(key))
        );
    }
}

/// Returns the plan of a rollout. The member has the defaults.
fn plan(flags: &Release) -> Value {
    let settings = [
        ("bake", json!(flags.bake)),
        ("timeout", json!(flags.step_timeout)),
        ("min_acks", json!(flags.min_acks)),
        ("max_failures", json!(flags.max_failures)),
    ];
    let mut steps = flags.steps.clone();
    for step in &mut steps {
        for (name, value) in settings.iter().filter(|(_, value)| !value.is_null()) {
            step[*name] = value.clone();
        }
    }
    json!({ "steps": steps, "on_failure": flags.on_failure })
}

fn lines(released: &Value) -> String {
    let rollout = released
        .get("rollout")
        .map(|rollout| rollout::lines(&printable::json(rollout)))
        .unwrap_or_default();
    format!("{}\n{}{rollout}", title(released), changes(released))
}

/// Names the namespace too, because a release in the wrong one succeeds, but reaches no client.
fn title(release: &Value) -> String {
    let namespace = plain(&release["namespace"]);
    format!("version {} in namespace {namespace}", release["version"])
}
