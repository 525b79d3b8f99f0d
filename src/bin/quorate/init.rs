//! Implements the `init` command, which generates the configuration, certificates, and secrets for
//! a secure cluster without contacting any server.
//!
//! Each member gets its own directory, and `admin` holds what's needed to generate directories for
//! more members. Directories are created atomically, and no command overwrites a key or a member's
//! configuration, so every command can be rerun after an interruption.

mod files;
mod inventory;
#[cfg(test)]
mod tests;

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use tls::{Ca, PrivateKey};

use crate::config;
use inventory::{ADMIN, Inventory, Member, parse_san};

const INVENTORY: &str = "cluster.yaml";
const ENV: &str = "env";
const CA_CERT: &str = "ca.pem";
const CA_KEY: &str = "ca-key.pem";
const SETTINGS: &str = "quorate.yaml";
const SHARED_SETTINGS: &str = "shared.yaml";
const CERT: &str = "cert.pem";
const KEY: &str = "key.pem";

/// The secrets that all members share.
const SECRETS: [&str; 3] = ["cluster-secret", "config-secret-key", "root-password"];

const SHARED_HEADER: &str = "# Settings shared by all members. `quorate init` copies \
     admin/shared.yaml into each new member's config.\n";

const EXAMPLE: &str = "Example:
  quorate init prod --member n1=10.0.0.1 --member n2=10.0.0.2 --member n3=10.0.0.3";

/// Command-line arguments for `quorate init`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(arg_required_else_help = true, after_help = EXAMPLE)]
pub(crate) struct InitFlags {
    #[command(subcommand)]
    task: Option<InitTask>,
    /// Output directory, created if it doesn't exist
    #[arg(required = true)]
    dir: Option<PathBuf>,
    /// Member to include in the cluster. Repeat for each member. PORT is the client port (2379 by
    /// default), and peer traffic uses PORT+1
    #[arg(long = "member", value_name = "NAME=HOST[:PORT]", required = true)]
    members: Vec<Member>,
    /// Additional DNS name or IP address to include in every member's certificate, such as a load
    /// balancer's address
    #[arg(long = "san", value_name = "HOST", value_parser = parse_san)]
    sans: Vec<String>,
    /// Data directory to set in each member's config file. Relative paths are resolved from the
    /// member's directory. Use /var/lib/quorate/data with the systemd unit
    #[arg(long, default_value = "data", value_parser = NonEmptyStringValueParser::new())]
    data_dir: String,
}

#[derive(Debug, Subcommand)]
enum InitTask {
    /// Generate the files for an additional member
    AddMember {
        /// Directory created by "quorate init"
        dir: PathBuf,
        /// Name and address of the new member
        #[arg(value_name = "NAME=HOST[:PORT]")]
        member: Member,
    },
    /// Renew every member's certificate. Each member keeps its existing private key, or gets a new
    /// one if its key.pem is missing
    Renew {
        /// Directory created by "quorate init"
        dir: PathBuf,
    },
}

/// Runs the command and prints the operator's next steps.
pub(crate) fn run(flags: InitFlags) -> Result<()> {
    let next_steps = match flags.task {
        Some(InitTask::AddMember { dir, member }) => add_member(&dir, &member)?,
        Some(InitTask::Renew { dir }) => renew(&dir)?,
        None => {
            let inventory = Inventory {
                members: flags.members,
                sans: flags.sans,
                data_dir: flags.data_dir,
            };
            create(&flags.dir.context("missing DIR argument")?, &inventory)?
        }
    };
    Ok(writeln!(std::io::stdout(), "{next_steps}")?)
}

fn create(dir: &Path, inventory: &Inventory) -> Result<String> {
    inventory.check()?;
    check_dirs(dir, inventory)?;
    let admin = dir.join(ADMIN);
    if !admin.exists() {
        create_admin(&admin, inventory)?;
    }
    let cluster = Cluster::open(dir)?;
    ensure!(
        cluster.inventory == *inventory,
        "{} describes a different cluster; choose another directory, or run \"quorate init \
         add-member\" to add a member to that cluster",
        admin.join(INVENTORY).display()
    );
    let mut starts = String::new();
    for member in &inventory.members {
        cluster.create_member(member)?;
        starts += &cluster.start_command(member)?;
    }
    Ok(format!(
        "Copy each member's directory to its machine, and start the member there:\n\
         {starts}\n\
         Then create an access token for your service:\n  . {} && quorate token create NAME \
         --namespace NAMESPACE\n\
         \nBack up {} and keep it secret. It contains the CA key and the root password.",
        shell_word(&admin.join(ENV))?,
        admin.display()
    ))
}

fn add_member(dir: &Path, member: &Member) -> Result<String> {
    let mut cluster = Cluster::open(dir)?;
    if !cluster.inventory.members.contains(member) {
        cluster.inventory.members.push(member.clone());
    }
    cluster.inventory.check()?;
    check_dirs(dir, &cluster.inventory)?;
    // Report a mistake in the shared settings before changing the inventory.
    cluster.settings(member)?;
    let admin = dir.join(ADMIN);
    files::replace(&admin, INVENTORY, &cluster.inventory.to_yaml()?)?;
    cluster.create_member(member)?;
    Ok(format!(
        "Copy the new member's directory to its machine, and start the member there:\n\
         {}\n\
         Update this line in every other member's {SETTINGS} (no restart required):\n  \
         initial-cluster: \"{}\"\n\
         \nUpdate the endpoints for your clients and in {}:\n  QUORATE='{}'",
        cluster.start_command(member)?,
        cluster.inventory.initial_cluster(),
        admin.join(ENV).display(),
        cluster.inventory.endpoints()
    ))
}

fn renew(dir: &Path) -> Result<String> {
    let cluster = Cluster::open(dir)?;
    check_dirs(dir, &cluster.inventory)?;
    let mut lines = vec![
        format!(
            "The new certificates are valid for {} days.",
            Ca::SERVER_DAYS
        ),
        format!("Copy {CERT} from each member's directory to its machine. No restart is required."),
    ];
    for member in &cluster.inventory.members {
        let directory = dir.join(&member.name);
        if !directory.join(KEY).try_exists()? {
            lines.push(format!(
                "{} has a new {KEY}, so copy that as well.",
                member.name
            ));
        }
        // The operator may have moved the directory to the member's machine.
        cluster.create_member(member)?;
        if !directory.join(KEY).try_exists()? {
            files::write_secret(&directory, KEY, &PrivateKey::generate()?.pem())?;
        }
        let key = PrivateKey::read(&directory.join(KEY))?;
        files::replace(&directory, CERT, &cluster.certificate(member, &key)?)?;
    }
    Ok(lines.join("\n"))
}

/// Returns an error if a member's directory already exists but doesn't belong to this cluster.
fn check_dirs(dir: &Path, inventory: &Inventory) -> Result<()> {
    let ca = files::read(&dir.join(ADMIN).join(CA_CERT)).ok();
    for member in &inventory.members {
        let directory = dir.join(&member.name);
        let is_ours = ca.is_some() && files::read(&directory.join(CA_CERT)).ok() == ca;
        ensure!(
            is_ours || !directory.exists(),
            "{} already exists but doesn't contain this cluster's {CA_CERT}; move it out of the \
             way and try again",
            directory.display()
        );
    }
    Ok(())
}

fn create_admin(admin: &Path, inventory: &Inventory) -> Result<()> {
    let key = PrivateKey::generate()?;
    let env = format!(
        include_str!("init/env.template"),
        admin = shell_word(&std::path::absolute(admin)?)?,
        endpoints = inventory.endpoints(),
    );
    let public = [
        (INVENTORY, inventory.to_yaml()?),
        (ENV, env),
        (SHARED_SETTINGS, SHARED_HEADER.to_owned()),
        (CA_CERT, Ca::new_certificate(&key)?),
    ];
    let mut secret = vec![(CA_KEY, key.pem())];
    secret.extend(SECRETS.map(|name| (name, random_secret())));
    files::create_dir_with_files(admin, &public, &secret)
}

/// Returns 256 random bits as one line of hexadecimal.
fn random_secret() -> String {
    let [high, low]: [u128; 2] = rand::random();
    format!("{high:032x}{low:032x}\n")
}

fn shell_word(path: &Path) -> Result<String> {
    Ok(shlex::try_quote(&path.to_string_lossy())?.into_owned())
}

/// A cluster whose `admin` directory exists.
struct Cluster<'a> {
    dir: &'a Path,
    inventory: Inventory,
    ca: Ca,
}

impl<'a> Cluster<'a> {
    fn open(dir: &'a Path) -> Result<Self> {
        let admin = dir.join(ADMIN);
        let path = admin.join(INVENTORY);
        let inventory = Inventory::from_yaml(&files::read(&path)?)
            .with_context(|| path.display().to_string())?;
        let ca = Ca::read(&admin.join(CA_CERT), &admin.join(CA_KEY))?;
        Ok(Self { dir, inventory, ca })
    }

    /// Creates a member's directory, unless it already exists.
    fn create_member(&self, member: &Member) -> Result<()> {
        let dir = self.dir.join(&member.name);
        if dir.exists() {
            return Ok(());
        }
        let admin = self.dir.join(ADMIN);
        let key = PrivateKey::generate()?;
        let public = [
            (SETTINGS, self.settings(member)?),
            (CA_CERT, files::read(&admin.join(CA_CERT))?),
            (CERT, self.certificate(member, &key)?),
        ];
        let mut secret = vec![(KEY, key.pem().into_bytes())];
        for name in SECRETS {
            secret.push((name, files::read_bytes(&admin.join(name))?));
        }
        files::create_dir_with_files(&dir, &public, &secret)
    }

    /// Renders a member's config file, with the operator's shared settings appended.
    fn settings(&self, member: &Member) -> Result<String> {
        let shared = self.dir.join(ADMIN).join(SHARED_SETTINGS);
        let listener = member.listener();
        let settings = format!(
            include_str!("init/quorate.yaml.template"),
            name = member.name,
            // A JSON string is also a valid YAML string.
            data_dir = serde_json::to_string(&self.inventory.data_dir)?,
            listen_client_url = listener.client_url(),
            client_url = member.client_url(),
            listen_peer_url = listener.peer_url(),
            peer_url = member.peer_url(),
            initial_cluster = self.inventory.initial_cluster(),
            shared = files::read(&shared)?.trim_end(),
        );
        config::check_syntax(&settings).with_context(|| {
            format!(
                "{} is invalid or repeats a setting that is already in {SETTINGS}",
                shared.display()
            )
        })?;
        Ok(settings)
    }

    fn certificate(&self, member: &Member, key: &PrivateKey) -> Result<String> {
        let hosts = self.inventory.certified_hosts(member);
        Ok(self.ca.issue(&member.name, &hosts, key)?)
    }

    fn start_command(&self, member: &Member) -> Result<String> {
        let settings = self.dir.join(&member.name).join(SETTINGS);
        Ok(format!(
            "  quorate --config-file {}\n",
            shell_word(&settings)?
        ))
    }
}
