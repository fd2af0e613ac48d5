//! A node with an application of its own that also serves etcd's API. Its command counts visits, unless an etcd client has closed the shop:
//!
//! ```sh
//! cargo run -p synod-etcd --example embedded
//! etcdctl put shop/state closed
//! ```

use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod::{App, Node, Queries, Start};
use synod_etcd::{Embed, Options, Server, Store};
use tokio::net::TcpListener;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Shop {
    visits: u64,
    /// With the default, a cluster that already has data can add this field.
    #[serde(default)]
    etcd: Store,
}

#[derive(Serialize, Deserialize)]
enum Command {
    Visit,
    Etcd(synod_etcd::Command),
}

#[derive(Debug, Serialize, Deserialize)]
enum Reply {
    Visitor(u64),
    Closed,
    Etcd(synod_etcd::Reply),
}

impl App for Shop {
    type Command = Command;
    type Reply = Reply;

    fn apply(&mut self, command: Command, index: u64) -> Reply {
        match command {
            Command::Visit if self.etcd.get(b"shop/state") == Some(b"closed") => Reply::Closed,
            Command::Visit => {
                self.visits += 1;
                Reply::Visitor(self.visits)
            }
            Command::Etcd(command) => Reply::Etcd(self.etcd.apply(command, index)),
        }
    }

    fn queries(queries: &mut Queries<Self>) {
        synod_etcd::add_queries(queries);
    }

    fn frees_space(command: &Command) -> bool {
        matches!(command, Command::Etcd(command) if command.frees_space())
    }
}

impl Embed for Shop {
    fn store(&self) -> &Store {
        &self.etcd
    }

    fn command(command: synod_etcd::Command) -> Command {
        Command::Etcd(command)
    }

    fn reply(reply: Reply) -> Option<synod_etcd::Reply> {
        if let Reply::Etcd(reply) = reply { Some(reply) } else { None }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let options = Options::default();
    let builder = Node::builder("shop-data", Shop::default());
    let node = builder
        .options(|it| it.driver.max_frame_bytes = options.frame_bytes())
        .start(Start::Bootstrap)
        .await?;
    let (server, port) = (Server::start(&node, options).await?, TcpListener::bind("127.0.0.1:2379").await?);
    tokio::spawn(async move { server.serve(port, None).await });
    loop {
        println!("{:?}", node.call(&Command::Visit).await?);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
