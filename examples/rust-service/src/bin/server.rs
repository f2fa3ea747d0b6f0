//! Answers calls, runs jobs and stores page views, until Ctrl-C or SIGTERM.

use example_teams::{
    FindTeam, Mail, MailRouter, PageView, Team, TeamError, Teams, TeamsServer, broker,
};
use qwerq::worker::Batch;
use qwerq::{App, CallInfo};

struct Directory;

impl Teams for Directory {
    async fn find_team(&self, request: FindTeam, call: CallInfo) -> Result<Team, TeamError> {
        if call.headers.get("user").is_none() {
            return Err(TeamError::Anonymous);
        }
        match request.name.as_str() {
            "platform" => Ok(Team { id: 7, name: request.name }),
            _ => Err(TeamError::Unknown(request.name)),
        }
    }
}

struct Mailer;

impl Mail for Mailer {
    async fn welcome(&self, team: Team) -> anyhow::Result<()> {
        println!("sent a welcome to {}", team.name);
        Ok(())
    }
}

/// Stands for one insert of many rows.
#[qwerq::consumer("page_views", group = "analytics", batch = 100, batch_wait = "1s")]
async fn store(views: Batch<PageView>) -> anyhow::Result<()> {
    println!("stored {} page views", views.len());
    Ok(())
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    App::connect(broker())
        .await?
        .service(TeamsServer::new(Directory))
        .jobs(MailRouter::implement(Mailer))
        .worker(store)
        .on_ready(|| println!("the directory is open"))
        .run()
        .await?;
    Ok(())
}
