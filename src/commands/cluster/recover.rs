//! `qwer-q cluster recover`.

use std::path::PathBuf;

use clap::Args;
use qwerq_broker::{NodeName, Recovery, RecoveryError, Survivor};

use crate::failure::Failure;
use crate::input::confirmation::ask_for;
use crate::output::{self, say};

#[derive(Debug, Args)]
pub(super) struct RecoverArgs {
    /// Data directory of the surviving node; its broker must be stopped
    #[arg(long, value_name = "DIR", default_value = "./qwerq-data", env = "QWERQ_DATA_DIR")]
    data_dir: PathBuf,
    /// The node's --cluster-data-dir, if it has one
    #[arg(long, value_name = "DIR", env = "QWERQ_CLUSTER_DATA_DIR")]
    cluster_data_dir: Option<PathBuf>,
    /// Name of the lost cluster; prompted for if omitted
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// ID of the node; required only if the files that store it are lost
    #[arg(long, value_name = "ID", env = "QWERQ_CLUSTER_NODE_ID")]
    cluster_node_id: Option<NodeName>,
}

pub(super) fn run(args: &RecoverArgs) -> Result<(), Failure> {
    let votes = args.cluster_data_dir.as_ref().unwrap_or(&args.data_dir);
    let node_id = args.cluster_node_id.as_ref().map(NodeName::number);
    let recovery = Recovery::open(&args.data_dir, votes, node_id, args.cluster.as_deref())
        .map_err(|error| failure(&error))?;
    let survivor = recovery.survivor();
    output::note_lines(warning(&survivor));
    let wanted = match &args.cluster {
        Some(name) => name.clone(),
        None => ask_for("the name of the cluster", "--cluster NAME")?,
    };
    if wanted != survivor.cluster_id {
        return Err(Failure::failed(format!(
            "{} belongs to cluster {}, not `{wanted}`, so nothing was done",
            args.data_dir.display(),
            survivor.cluster_id
        )));
    }

    let name = recovery.finish().map_err(|error| failure(&error))?;
    say(format!(
        "node {} is the only member of the new cluster {name}. Start it with the flags that it \
         had, then add the other nodes with empty data directories",
        survivor.node_id
    ))
}

/// Returns the warning about possible data loss and nodes that must not be restarted.
fn warning(survivor: &Survivor) -> String {
    let Survivor { node_id, cluster_id, others, lacks_more, last_log_term, last_log_index } =
        survivor;
    let lacks = match lacks_more {
        true => "The node was still copying data from the others, so much may be missing.",
        false => "Data that the others acknowledged shortly before they failed may be missing.",
    };
    let others: Vec<String> =
        others.iter().map(|(id, address)| format!("node {id} at {address}")).collect();
    let others = match &others[..] {
        [] => "It was the only member.".to_owned(),
        others => {
            format!("Never start these nodes again with their old data: {}.", others.join(", "))
        }
    };
    format!(
        "This makes node {node_id} of cluster {cluster_id} the first node of a new cluster. \
         {lacks}\nIts last log entry has index {last_log_index} and term {last_log_term}. If \
         another surviving node has a higher term, or a higher index in the same term, recover \
         that node instead.\n{others}"
    )
}

fn failure(error: &RecoveryError) -> Failure {
    Failure::failed(error.to_string())
}
