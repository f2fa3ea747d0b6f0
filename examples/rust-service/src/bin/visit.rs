//! Looks up the team in the first argument, and then publishes a job and three page views.

use anyhow::Context;
use example_teams::{FindTeam, MailRouter, PageView, TeamsClient, broker};
use qwerq::Client;
use qwerq::call_errors::AppCode;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let name = std::env::args().nth(1).context("name a team, such as `platform`")?;
    let client = Client::connect(&broker()).await?;

    let teams = TeamsClient::new(&client).with_header("user", "ada");
    let team = match teams.find_team(FindTeam { name: name.clone() }).await {
        Ok(team) => team,
        Err(error) if error.has_code(AppCode::NOT_FOUND) => {
            println!("there is no team {name}");
            return Ok(());
        }
        Err(error) => return Err(error.into()),
    };

    MailRouter::new(&client).welcome().publish(&team).await?;
    let views =
        ["/", "/members", "/billing"].map(|path| PageView { team: team.id, path: path.into() });
    client.queue::<PageView>().publish_all(&views).await?;
    println!("visited team {}", team.id);
    client.close().await?;
    Ok(())
}
