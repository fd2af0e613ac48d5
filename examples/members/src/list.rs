//! The program at the top of the READMEs of `synod-membership` and `synod-gossip`.

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, id, listen, seeds] = &args[..] else { return Err("usage: ID HOST:PORT SEED,SEED".into()) };
    let mut members = synod_gossip::Members::join("orders", id, listen, [seeds]).await?;
    while let Some(event) = members.next().await {
        println!("{event}: {:?}", members.list().iter().map(|it| (it.id, it.state)).collect::<Vec<_>>());
    }
    Ok(())
}
