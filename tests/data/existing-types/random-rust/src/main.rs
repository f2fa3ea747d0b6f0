//! Sends random values of random models through the broker. Each arrives unchanged, or is refused.
//! The test writes `models.rs`.

use std::collections::BTreeMap;
use std::time::Duration;

use chrono::{DateTime, Utc};
use serde_json::{Value, json};
use uuid::Uuid;

/// A xorshift generator.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 8) as usize % limit
    }

    fn draw<T: Draw>(&mut self) -> T {
        T::draw(self)
    }
}

trait Draw {
    fn draw(random: &mut Random) -> Self;
}

/// Implements `Draw` with a list of values. The rare ones may be refused.
macro_rules! one_of {
    ($type:ty: $($value:expr),* $(; rarely $rare:expr)?) => {
        impl Draw for $type {
            fn draw(random: &mut Random) -> Self {
                $(if random.below(40) == 0 { return $rare; })?
                let values = [$($value),*];
                values[random.below(values.len())].clone()
            }
        }
    };
}

one_of!(bool: false, true);
one_of!(i8: 0, i8::MIN);
one_of!(i64: 0, -1, i64::MIN, (1 << 53) + 1);
one_of!(u64: 0, u64::MAX);
one_of!(f32: 0.0, 0.1, f32::INFINITY);
one_of!(f64: 0.0, 0.1, 1e300);
one_of!(String: String::new(), "\u{feff}a".to_owned(), "é\0".to_owned());
one_of!([u8; 2]: [0, 0], [255, 1]);
one_of!(Uuid: Uuid::nil(), Uuid::max());
one_of!(Duration: Duration::ZERO, Duration::new(1, 1); rarely Duration::MAX);
one_of!(DateTime<Utc>: DateTime::UNIX_EPOCH, DateTime::from_timestamp_nanos(-1); rarely DateTime::<Utc>::MAX_UTC);
one_of!(Value: json!(null), json!(120), json!([]), json!({"a": [0.5, null]}); rarely json!(u64::MAX));

impl<T: Draw> Draw for Option<T> {
    fn draw(random: &mut Random) -> Self {
        (random.below(5) < 3).then(|| random.draw())
    }
}

impl<T: Draw> Draw for Vec<T> {
    fn draw(random: &mut Random) -> Self {
        (0..random.below(3)).map(|_| random.draw()).collect()
    }
}

impl<T: Draw> Draw for BTreeMap<String, T> {
    fn draw(random: &mut Random) -> Self {
        (0..random.below(3)).map(|_| (random.draw(), random.draw())).collect()
    }
}

/// Sends 50 values of each job, and returns how many were refused.
macro_rules! round_trips {
    ($($job:ty),*) => {
        pub(crate) async fn round_trips(client: &qwerq::Client, random: &mut Random) -> usize {
            use qwerq::FetchOptions;

            let mut refused = 0;
            $(
                let queue = client.queue::<$job>();
                for _ in 0..50 {
                    let sent: $job = random.draw();
                    if queue.publish(&sent).await.is_err() {
                        refused += 1;
                        continue;
                    }
                    let options = FetchOptions { wait: Duration::from_secs(60), ..Default::default() };
                    let fetched = queue.fetch(options).await.expect("a fetch").remove(0);
                    let received = fetched.expect("it decodes");
                    assert_eq!(received.body, sent);
                    received.delivery.ack().expect("an ack");
                }
            )*
            refused
        }
    };
}

mod models;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = qwerq::Client::connect(std::env::var("QWERQ_BROKER")?).await?;
    let refused = models::round_trips(&client, &mut Random(20_270_105)).await;
    assert!((1..100).contains(&refused), "{refused} values were refused");
    client.close().await?;
    println!("arrived");
    Ok(())
}
