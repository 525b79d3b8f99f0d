//! Works out from their names which files belong to which Spring profile, and checks that merging
//! them in order gives the result that Spring would.
//!
//! A name like `shop-dev.yml` could just as well be an application's. We only take it for a
//! profile's file if `shop.yml` or an active profile's file (like `shop-prod.yml`) is there too.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::path::Path;

use crate::exit::Exit;

/// The application name that Spring uses by default.
const APPLICATION: &str = "application";

/// The files that follow Spring's naming convention, in the order they were passed.
pub(super) struct ProfileFiles<'a>(Vec<File<'a>>);

struct File<'a> {
    path: &'a Path,
    /// `None` for an application's base file.
    profile: Option<String>,
}

impl<'a> ProfileFiles<'a> {
    pub(super) fn new(paths: &[&'a Path], active: &[String]) -> Self {
        let stems: Vec<Cow<'_, str>> = paths.iter().map(|path| stem_of(path)).collect();
        let mut applications = BTreeSet::from([APPLICATION]);
        let halves = stems.iter().filter_map(|stem| split(stem, active));
        applications.extend(halves.map(|(application, _)| application));
        let file = |(&path, stem): (&&'a Path, &Cow<'_, str>)| {
            let profile = match split(stem, active) {
                Some((_, profile)) => Some(profile),
                None if applications.contains(stem.as_ref()) => None,
                None => {
                    let others = stems.iter().map(AsRef::as_ref);
                    let mut names = applications.iter().copied().chain(others);
                    Some(names.find_map(|name| stem.strip_prefix(name)?.strip_prefix('-'))?)
                }
            };
            let profile = profile.map(str::to_owned);
            Some(File { path, profile })
        };
        Self(paths.iter().zip(&stems).filter_map(file).collect())
    }

    /// Returns each profile's file, with the name of the profile.
    pub(super) fn profiles(&self) -> impl Iterator<Item = (&Path, &str)> {
        let files = self.0.iter();
        files.filter_map(|file| Some((file.path, file.profile.as_deref()?)))
    }

    /// Rejects a file that Spring wouldn't load, and an order in which the wrong file would win.
    /// `active` must be in Spring's order, where later profiles take precedence.
    pub(super) fn check(&self, active: &[String]) -> Result<(), Exit> {
        let rank = |name: &str| active.iter().position(|profile| profile == name);
        if let Some((path, profile)) = self.profiles().find(|(_, name)| rank(name).is_none()) {
            return Err(Exit::invalid_input(format!(
                "{}: profile {profile:?} isn't active (active profiles: {}); leave the file out, \
                 list the profile in --profile, or rename the file if it isn't for a profile",
                path.display(),
                active.join(", ")
            )));
        }
        let precedence = |file: &File<'_>| file.profile.as_deref().and_then(rank);
        let mut neighbors = self.0.iter().zip(self.0.iter().skip(1));
        let Some((first, second)) = neighbors.find(|(a, b)| precedence(a) > precedence(b)) else {
            return Ok(());
        };
        let mut sorted: Vec<&File<'_>> = self.0.iter().collect();
        sorted.sort_by_key(|file| precedence(file));
        let option = |file: &&File<'_>| format!("-f {}", file.path.display());
        Err(Exit::invalid_input(format!(
            "{} would override {}, but in Spring it's the other way around (active profiles: {}); \
             pass these files in this order: {}",
            second.path.display(),
            first.path.display(),
            active.join(", "),
            sorted.iter().map(option).collect::<Vec<_>>().join(" ")
        )))
    }
}

/// Splits a stem into an application and a profile, if it starts with `application-` or ends with
/// an active profile. The application is empty for a name like `prod.yml`.
fn split<'s>(stem: &'s str, active: &[String]) -> Option<(&'s str, &'s str)> {
    if let Some((APPLICATION, profile)) = stem.split_once('-') {
        return Some((APPLICATION, profile));
    }
    let dashes = stem.match_indices('-');
    let halves = dashes.map(|(offset, _)| (&stem[..offset], &stem[offset + 1..]));
    let mut candidates = [("", stem)].into_iter().chain(halves);
    candidates.find(|(_, profile)| active.iter().any(|name| name == profile))
}

fn stem_of(path: &Path) -> Cow<'_, str> {
    path.file_stem().unwrap_or_default().to_string_lossy()
}
