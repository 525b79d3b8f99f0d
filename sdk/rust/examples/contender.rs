//! Repeats an operation with the SDK, for a benchmark. See `bench/sdk/README.md`.

use std::collections::HashMap;
use std::env;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use quorate_client::{BoxError, Quorate};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

const VALUE: &str = "vvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvv";
const CLIENTS: usize = 16;

macro_rules! model {
    ($name:ident of $kind:ty: $($field:ident)*) => {
        #[derive(Deserialize)]
        #[expect(dead_code, reason = "the benchmark only binds the fields")]
        struct $name { $($field: $kind),* }
    };
}
model!(Section of String: item0 item1 item2 item3 item4 item5 item6 item7 item8 item9
    item10 item11 item12 item13 item14 item15 item16 item17 item18 item19);
model!(Model of Section: part0 part1 part2 part3 part4 part5 part6 part7 part8 part9);

struct Job {
    clients: Vec<Quorate>,
    recipe: String,
    name: String,
    size: u32,
    backlog: u32,
    /// Gains a permit for each release or message that arrives.
    arrivals: Arc<Semaphore>,
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let address = env::args().nth(2).ok_or("no address")?;
    let clients = (0..CLIENTS)
        .map(|_| Quorate::builder().endpoints([&address]).build())
        .collect::<Result<Vec<_>, _>>()?;
    let mut arrivals = HashMap::new();
    // Dropping a subscription would end it.
    let (mut untyped, mut typed) = (Vec::new(), Vec::new());
    for line in std::io::stdin().lines() {
        let line = line?;
        let words: Vec<_> = line.split(' ').collect();
        let [recipe, name, callers, size, backlog, millis] = words[..] else {
            return Err(format!("malformed command: {line}").into());
        };
        let is_new = !arrivals.contains_key(name);
        let entry = arrivals.entry(name.to_owned());
        let job = Arc::new(Job {
            clients: clients.clone(),
            recipe: recipe.to_owned(),
            name: name.to_owned(),
            size: size.parse()?,
            backlog: backlog.parse()?,
            arrivals: Arc::clone(entry.or_insert_with(|| Arc::new(Semaphore::new(0)))),
        });
        match recipe {
            "config" if is_new => untyped.push(job.subscribe::<Map<String, Value>>().await?),
            "typed" if is_new => typed.push(job.subscribe::<Model>().await?),
            _ => {}
        }
        let end = Instant::now() + Duration::from_millis(millis.parse()?);
        let tasks: JoinSet<_> = (0..callers.parse()?)
            .map(|caller| Arc::clone(&job).repeat(caller, end))
            .collect();
        let count: Result<u64, _> = tasks.join_all().await.into_iter().sum();
        println!("{}", count?);
    }
    Ok(())
}

impl Job {
    async fn repeat(self: Arc<Self>, caller: usize, end: Instant) -> Result<u64, BoxError> {
        let own = format!("{}/{caller}", self.name);
        let mut count = 0;
        while count == 0 || Instant::now() < end {
            self.perform(caller, &own).await?;
            count += 1;
        }
        Ok(count)
    }

    async fn perform(&self, caller: usize, own: &str) -> Result<(), BoxError> {
        let (shared, client, name) = (&self.clients[0], &self.clients[caller], &self.name);
        match self.recipe.as_str() {
            "lock" => shared.lock(own).await?.release().await?,
            "contended" => client.lock(name).await?.release().await?,
            "rwlock" if caller == 0 => client.rw_lock(name).write().await?.release().await?,
            "rwlock" => client.rw_lock(name).read().await?.release().await?,
            "semaphore" => {
                let permit = client.semaphore(name, 4).acquire(1).await?;
                permit.release().await?;
            }
            "election" => {
                let term = client.election(name).campaign(VALUE).await?;
                term.release().await?;
            }
            "barrier" => self.pass_barrier().await?,
            "counter" => _ = shared.counter(name).add(1).await?,
            "group" => {
                let membership = shared.group(name).join(VALUE).await?;
                let members = shared.group(name).members().await?;
                assert_eq!(members.len(), self.size as usize + 1);
                membership.leave().await;
            }
            "send" => _ = shared.queue(name).send(VALUE).await?,
            "queue" => self.drain().await?,
            "config" | "typed" => {
                let changes = json!({ "part0.item0": unique() });
                shared.publish(name, changes).await?;
                self.arrivals.acquire().await?.forget();
            }
            "put" => _ = shared.kv().put(own, VALUE).await?,
            "get" => _ = shared.kv().get(own).await?.ok_or("the key is missing")?,
            "list" => {
                let entries = shared.kv().list(&format!("{name}/")).await?;
                assert_eq!(entries.len(), self.size as usize);
            }
            other => return Err(format!("unknown recipe: {other}").into()),
        }
        Ok(())
    }

    async fn pass_barrier(&self) -> Result<(), BoxError> {
        let name = &unique();
        let passes = (0..self.size).map(|party| async move {
            let barrier = self.clients[party as usize].barrier(name);
            let (party, wait) = (party.to_string(), Duration::from_mins(1));
            barrier.arrive_and_wait(&party, self.size, 1, wait).await?;
            barrier.arrive_and_wait(&party, self.size, 2, wait).await
        });
        try_join_all(passes).await?;
        Ok(())
    }

    async fn drain(&self) -> Result<(), BoxError> {
        let arrivals = Arc::clone(&self.arrivals);
        let work = self.clients[0].queue(&self.name).work(move |_| {
            arrivals.add_permits(1);
            async { Ok(()) }
        });
        let worker = work.workers(self.size as usize).await?;
        self.arrivals.acquire_many(self.backlog).await?.forget();
        worker.stop().await;
        Ok(())
    }

    async fn subscribe<T>(&self) -> Result<quorate_client::Settings<T>, BoxError>
    where
        T: DeserializeOwned + Send + Sync + 'static,
    {
        let arrivals = Arc::clone(&self.arrivals);
        let subscription = self.clients[0].config::<T>(&self.name).apply(move |_| {
            arrivals.add_permits(1);
            Ok(())
        });
        let settings = subscription.await?;
        self.arrivals.acquire().await?.forget();
        Ok(settings)
    }
}

fn unique() -> String {
    format!("{:032x}", rand::random::<u128>())
}
