// recipe.rs: runs a transaction on the present leader.
// If the connection string has sslmode=require, replace NoTls with a connector of the crate postgres-native-tls or postgres-openssl.
use std::{env, future::Future, pin::Pin, time::Duration};
use tokio::time::{sleep, timeout, Instant};
use tokio_postgres::{Client, Config, Error, NoTls, Transaction};

type Work<'a> = Pin<Box<dyn Future<Output = Result<(), Error>> + Send + 'a>>;

/// Runs work in a transaction; again on a new connection when this one has ended.
pub async fn transaction(client: &mut Option<Client>, work: impl for<'a> Fn(&'a Transaction<'a>) -> Work<'a>) -> Result<(), Box<dyn std::error::Error>> {
    let until = Instant::now() + Duration::from_secs(30);
    loop {
        // The timeout ends the wait for a lost or frozen server.  It must be longer than the longest transaction.
        match timeout(Duration::from_secs(10), attempt(client, &work)).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) if !has_ended(&error) || Instant::now() > until => return Err(error.into()),
            Err(elapsed) if Instant::now() > until => return Err(elapsed.into()),
            _ => *client = None,
        }
        sleep(Duration::from_millis(100)).await;
    }
}

fn has_ended(error: &Error) -> bool {
    error.code().map_or(true, |state| ["08", "57P", "25006"].iter().any(|class| state.code().starts_with(class)))
}

async fn attempt(client: &mut Option<Client>, work: impl for<'a> Fn(&'a Transaction<'a>) -> Work<'a>) -> Result<(), Error> {
    if client.is_none() {
        let mut config: Config = env::var("DATABASE").unwrap().parse()?; // pg_quorum uri --format=conninfo
        let (new, connection) = config.connect_timeout(Duration::from_secs(2)).connect(NoTls).await?;
        tokio::spawn(connection);
        *client = Some(new);
    }
    let transaction = client.as_mut().unwrap().transaction().await?;
    work(&transaction).await?;
    transaction.commit().await
}
