//! Power cuts at random moments under load. A dedicated file system is shut down abruptly, and
//! loses everything that was not synced.

use rustix::process::Signal;

use crate::load::Load;
use crate::run::{Run, runner};
use crate::support::disk::CutDisk;

#[test]
fn power_cuts_lose_no_acknowledged_message() {
    let mut run = Run::begin("QWERQ_CRASH_POWER_CUTS", 8);
    let Some(mut disk) = CutDisk::make(run.folder()) else { return };
    let mut broker = disk.broker(runner(""));
    let mut load = Load::on(broker.address, &mut run.rng);
    for _ in 0..run.rounds {
        let ends_by_itself = run.rng.percent(50);
        load.until_crash(&mut broker, &mut run.rng, |broker| {
            // As in a real power cut, a sync that is running must not return: ext4 may report
            // success for data that it has not stored.
            broker.signal(if ends_by_itself { Signal::STOP } else { Signal::KILL });
            disk.cut();
            if ends_by_itself {
                broker.signal(Signal::CONT);
            }
            assert!(!broker.wait_for_exit().success(), "a broker whose disk is gone has failed");
        });
        drop(broker);
        disk.mount_again();
        broker = disk.broker(runner(""));
        load.check(broker.address);
    }

    load.finish(broker.address);
    println!(
        "{} power cuts, {} answers: nothing lost, nothing twice, nothing out of order",
        run.rounds, load.answers
    );
    assert!(load.answers > 10 * run.rounds, "there was load");
}
