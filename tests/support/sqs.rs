//! A minimal client of the SQS JSON protocol, without client-side validation.

use std::net::SocketAddr;

use serde_json::{Value, json};

use super::broker::Broker;
use super::certificates::Certificates;
use super::http::{Answer, ask, ask_by_tls};

/// Starts a broker with an SQS port and extra flags.
pub fn start(flags: &[&str]) -> (Broker, Sqs<'static>) {
    let broker = Broker::start(&[&["--sqs-port", "0"], flags].concat());
    let sqs = Sqs::of(&broker);
    (broker, sqs)
}

#[derive(Clone)]
pub struct Sqs<'a> {
    pub address: SocketAddr,
    /// The access key id.
    pub key: String,
    /// If set, the client uses TLS and trusts this CA.
    pub certificates: Option<&'a Certificates>,
}

impl<'a> Sqs<'a> {
    pub fn of(broker: &Broker) -> Sqs<'a> {
        Sqs::at(broker.sqs)
    }

    pub fn at(address: Option<SocketAddr>) -> Sqs<'a> {
        Sqs {
            address: address.expect("the SQS port is on"),
            key: "dummy".to_owned(),
            certificates: None,
        }
    }

    pub fn with_key(&self, key: &str) -> Sqs<'a> {
        Sqs { key: key.trim().to_owned(), ..self.clone() }
    }

    /// Posts a body with extra headers.
    pub fn post(&self, path: &str, headers: &[(&str, &str)], body: &[u8]) -> Answer {
        let signed = format!(
            "AWS4-HMAC-SHA256 Credential={}/20260101/eu-west-1/sqs/aws4_request, \
             SignedHeaders=host, Signature=0",
            self.key
        );
        let headers = [headers, &[("Authorization", &signed)]].concat();
        match self.certificates {
            Some(certificates) => {
                ask_by_tls(certificates, self.address, "POST", path, &headers, body)
            }
            None => ask(self.address, "POST", path, &headers, body),
        }
    }

    pub fn call_with(&self, action: &str, headers: &[(&str, &str)], body: &[u8]) -> Answer {
        let target = format!("AmazonSQS.{action}");
        self.post(
            "/",
            &[
                headers,
                &[("Content-Type", "application/x-amz-json-1.0"), ("X-Amz-Target", &target)],
            ]
            .concat(),
            body,
        )
    }

    pub fn call(&self, action: &str, parameters: Value) -> Answer {
        self.call_with(action, &[], parameters.to_string().as_bytes())
    }

    /// Calls an action that must succeed, and returns its result.
    #[track_caller]
    pub fn ok(&self, action: &str, parameters: Value) -> Value {
        result(&self.call(action, parameters))
    }

    /// Calls an action that must fail, and returns the error code.
    #[track_caller]
    pub fn refused(&self, action: &str, parameters: Value) -> String {
        code(&self.call(action, parameters))
    }

    #[track_caller]
    pub fn create(&self, name: &str, attributes: Value) -> Queue<'a> {
        self.ok("CreateQueue", json!({"QueueName": name, "Attributes": attributes}));
        self.queue(name)
    }

    /// Creates a FIFO queue with content-based deduplication.
    #[track_caller]
    pub fn create_fifo(&self, name: &str, attributes: Value) -> Queue<'a> {
        self.create(
            name,
            merged(json!({"FifoQueue": "true", "ContentBasedDeduplication": "true"}), attributes),
        )
    }

    /// Returns a handle to a queue, which need not exist.
    pub fn queue(&self, name: &str) -> Queue<'a> {
        let url = format!("http://localhost:{}/000000000000/{name}", self.address.port());
        Queue { sqs: self.clone(), url, arn: format!("arn:aws:sqs:eu-west-1:000000000000:{name}") }
    }
}

#[track_caller]
pub fn result(answer: &Answer) -> Value {
    assert_eq!(
        (answer.status, answer.header("content-type")),
        (200, Some("application/x-amz-json-1.0")),
        "{}",
        answer.text()
    );
    answer.json()
}

/// Returns the code of a sender error, without the `AWS.SimpleQueueService.` prefix.
#[track_caller]
pub fn code(answer: &Answer) -> String {
    assert!((400..500).contains(&answer.status), "{} {}", answer.status, answer.text());
    let code = answer
        .header("x-amzn-query-error")
        .and_then(|code| code.strip_suffix(";Sender"))
        .expect("a code");
    code.trim_start_matches("AWS.SimpleQueueService.").to_owned()
}

fn merged(mut object: Value, more: Value) -> Value {
    object.as_object_mut().expect("an object").extend(more.as_object().expect("an object").clone());
    object
}

pub fn bodies(messages: &[Value]) -> Vec<&str> {
    messages.iter().map(|message| message["Body"].as_str().expect("a body")).collect()
}

/// Builds a message attribute with a string value.
pub fn text(data_type: &str, value: &str) -> Value {
    json!({"DataType": data_type, "StringValue": value})
}

/// Summarises a batch result: the successful ids, then the failed ones as `id:code`.
pub fn outcome(batch: &Value) -> String {
    let entries = ["Successful", "Failed"]
        .into_iter()
        .flat_map(|list| batch[list].as_array().cloned().unwrap_or_default());
    let words = |entry: Value| {
        [&entry["Id"], &entry["Code"]]
            .into_iter()
            .filter_map(Value::as_str)
            .collect::<Vec<_>>()
            .join(":")
    };
    entries.map(words).collect::<Vec<_>>().join(" ")
}

pub struct Queue<'a> {
    sqs: Sqs<'a>,
    pub url: String,
    pub arn: String,
}

impl Queue<'_> {
    pub fn call(&self, action: &str, parameters: Value) -> Answer {
        self.sqs.call(action, merged(json!({"QueueUrl": self.url}), parameters))
    }

    #[track_caller]
    pub fn ok(&self, action: &str, parameters: Value) -> Value {
        result(&self.call(action, parameters))
    }

    #[track_caller]
    pub fn refused(&self, action: &str, parameters: Value) -> String {
        code(&self.call(action, parameters))
    }

    #[track_caller]
    pub fn send(&self, body: &str) -> Value {
        self.send_with(body, json!({}))
    }

    #[track_caller]
    pub fn send_with(&self, body: &str, more: Value) -> Value {
        self.ok("SendMessage", merged(json!({"MessageBody": body}), more))
    }

    /// Receives up to ten messages with all attributes. The request sets no wait time.
    #[track_caller]
    pub fn receive(&self) -> Vec<Value> {
        self.receive_with(json!({}))
    }

    #[track_caller]
    pub fn receive_with(&self, more: Value) -> Vec<Value> {
        let all = json!({"MaxNumberOfMessages": 10, "MessageSystemAttributeNames": ["All"], "MessageAttributeNames": ["All"]});
        self.ok("ReceiveMessage", merged(all, more))["Messages"]
            .as_array()
            .cloned()
            .unwrap_or_default()
    }

    /// Waits for one message.
    #[track_caller]
    pub fn one(&self) -> Value {
        self.one_with(json!({}))
    }

    #[track_caller]
    pub fn one_with(&self, more: Value) -> Value {
        self.receive_with(merged(json!({"MaxNumberOfMessages": 1, "WaitTimeSeconds": 20}), more))
            .pop()
            .expect("a message")
    }

    pub fn try_delete(&self, message: &Value) -> Answer {
        self.call("DeleteMessage", json!({"ReceiptHandle": message["ReceiptHandle"]}))
    }

    #[track_caller]
    pub fn delete(&self, message: &Value) {
        assert_eq!(result(&self.try_delete(message)), json!({}));
    }

    pub fn try_hide(&self, message: &Value, seconds: u32) -> Answer {
        self.call(
            "ChangeMessageVisibility",
            json!({"ReceiptHandle": message["ReceiptHandle"], "VisibilityTimeout": seconds}),
        )
    }

    #[track_caller]
    pub fn hide(&self, message: &Value, seconds: u32) {
        assert_eq!(result(&self.try_hide(message, seconds)), json!({}));
    }

    #[track_caller]
    pub fn attributes(&self) -> Value {
        self.ok("GetQueueAttributes", json!({"AttributeNames": ["All"]}))["Attributes"].take()
    }

    #[track_caller]
    pub fn set(&self, attributes: Value) {
        self.ok("SetQueueAttributes", json!({"Attributes": attributes}));
    }

    /// Returns the numbers of visible, hidden and delayed messages.
    #[track_caller]
    pub fn counts(&self) -> [u64; 3] {
        let attributes = self.attributes();
        let count = |kind| {
            attributes[format!("ApproximateNumberOfMessages{kind}")]
                .as_str()
                .and_then(|count| count.parse().ok())
        };
        ["", "NotVisible", "Delayed"].map(|kind| count(kind).expect("a count"))
    }

    /// Returns the attributes that make another queue send its dead letters here after `receives`
    /// receives.
    pub fn as_target(&self, receives: u32) -> Value {
        json!({"RedrivePolicy": json!({"deadLetterTargetArn": self.arn, "maxReceiveCount": receives}).to_string()})
    }
}
