//! The rank of a lane: the order that `choice.rs` describes, packed into one number.

use crate::dispatch::select::lanes::Lane;
use crate::dispatch::select::line::PlaceInLine;
use crate::ids::Seq;

/// The sort key of a lane. The lowest goes first.
pub(crate) type Rank = u128;

/// The scarce resource that lanes share fairly.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Share {
    /// The time of the consumers.
    Consumers,
    /// The deliveries that the group's rate allows.
    Deliveries,
}

/// A logical timestamp that orders a queue's arrivals and a group's deliveries. Milliseconds are
/// too coarse for that.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment {
    arrived: Seq,
    /// Deliveries since the last arrival.
    delivered: u32,
}

impl Moment {
    /// Returns the timestamp at which the message at `seq` arrived.
    fn arrival(seq: Seq) -> Moment {
        Moment { arrived: seq + 1, delivered: 0 }
    }

    /// Returns the timestamp for the next delivery.
    #[inline]
    pub(crate) fn next(self, next_seq: Seq) -> Moment {
        Moment {
            arrived: next_seq,
            delivered: if next_seq == self.arrived { self.delivered.saturating_add(1) } else { 1 },
        }
    }
}

/// The message that a lane delivers next.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Next {
    pub(crate) place: PlaceInLine,
    pub(crate) is_redelivery: bool,
    /// The oldest message of that priority. The lane has had work since it arrived.
    pub(crate) oldest: PlaceInLine,
    rank: Rank,
}

impl Next {
    /// Returns the lane's rank. Messages in flight count only while consumers are scarce.
    #[inline]
    pub(crate) fn rank(&self, share: Share) -> Rank {
        const IN_FLIGHT: Rank = ((1 << 28) - 1) << 96;
        match share {
            Share::Consumers => self.rank,
            Share::Deliveries => self.rank & !IN_FLIGHT,
        }
    }
}

/// Returns the next message of a lane. New messages count only if they are below `horizon`.
#[inline]
pub(crate) fn next_of(lane: &Lane, horizon: Seq) -> Option<Next> {
    let new = lane.new.first_below(horizon);
    let retry = lane.redeliveries.first().copied();
    let (mut place, oldest) = match (new, retry) {
        (Some(new), Some(retry)) if new.level() == retry.level() => {
            (if lane.redelivered_last { new } else { retry }, new.min(retry))
        }
        (Some(new), Some(retry)) => (new.min(retry), new.min(retry)),
        _ => new.or(retry).map(|only| (only, only))?,
    };
    if retry.is_some()
        && let Some(&interrupted) = lane.interrupted.first()
        && interrupted.level() == place.level()
    {
        // A restart makes returned messages new again, so a new message may be the older one.
        place = new.map_or(interrupted, |new| new.min(interrupted));
    }

    let since = lane.last_delivery.max(Moment::arrival(oldest.seq()));
    let in_flight = lane.in_flight.min((1 << 28) - 1);
    let rank = Rank::from(place.level()) << 124
        | Rank::from(in_flight) << 96
        | Rank::from(since.arrived) << 32
        | Rank::from(since.delivered);
    Some(Next { place, is_redelivery: new != Some(place), oldest, rank })
}
