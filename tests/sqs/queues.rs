//! Queues with their attributes, tags and permissions.

use serde_json::{Map, Value, json};

use crate::support::cli::json_lines;
use crate::support::sqs::{Sqs, code, start};

#[test]
fn a_new_queue_has_the_defaults_of_sqs_and_no_group() {
    let (broker, sqs) = start(&["--visibility-timeout", "5s", "--auto-create", "false"]);
    let queue = sqs.queue("orders");
    assert_eq!(
        sqs.ok("CreateQueue", json!({"QueueName": "orders"})),
        json!({"QueueUrl": queue.url})
    );

    let mut attributes = queue.attributes();
    assert_eq!(attributes["CreatedTimestamp"].take(), attributes["LastModifiedTimestamp"].take());
    let expected = json!({
        "ApproximateNumberOfMessages": "0", "ApproximateNumberOfMessagesDelayed": "0", "ApproximateNumberOfMessagesNotVisible": "0",
        "CreatedTimestamp": null, "LastModifiedTimestamp": null, "DelaySeconds": "0", "MaximumMessageSize": "1048576",
        "MessageRetentionPeriod": "345600", "QueueArn": queue.arn, "ReceiveMessageWaitTimeSeconds": "0", "SqsManagedSseEnabled": "false",
        "VisibilityTimeout": "30",
    });
    assert_eq!(attributes, expected);

    let info = json_lines(&broker, &["queue", "info", "orders", "--json"]).remove(0);
    let options = ["on_failure", "retry_backoff_max_ms", "message_ttl_ms"]
        .map(|name| info["options"][name].clone());
    assert_eq!(options, [json!("retry-forever"), json!(0), json!(345_600_000)], "{info}");
    assert_eq!(info["groups"], json!([]));
}

#[test]
fn a_new_queue_refuses_and_withholds_nothing_unless_the_broker_is_told_to() {
    for (flags, expected) in [
        (&[][..], json!([5, "warn", "deliver", "drop"])),
        (&["--rules", "enforce"], json!([5, "enforce", "deliver", "drop"])),
    ] {
        let (broker, sqs) = start(flags);
        sqs.ok("CreateQueue", json!({"QueueName": "orders"}));

        let info = json_lines(&broker, &["queue", "info", "orders", "--json"]).remove(0);
        let names = ["max_deliveries", "rules", "on_incompatible", "on_unmatched"];
        assert_eq!(json!(names.map(|name| &info["options"][name])), expected);
    }
}

#[test]
fn invalid_names_are_refused_and_only_create_queue_creates_a_queue() {
    let (_broker, sqs) = start(&[]);
    for name in ["a.b", "_a", "a b", "a~b", "a.fifo", "a.dlq", &"n".repeat(81)] {
        assert_eq!(
            sqs.refused("CreateQueue", json!({"QueueName": name})),
            "InvalidParameterValue",
            "{name}"
        );
    }

    assert_eq!(
        sqs.refused("CreateQueue", json!({"QueueName": "a", "Attributes": {"FifoQueue": "true"}})),
        "InvalidParameterValue"
    );
    let all = json!({"MessageBody": "x", "ReceiptHandle": "x", "QueueName": "a", "Attributes": {}, "Tags": {"a": "b"}});
    for action in [
        "SendMessage",
        "ReceiveMessage",
        "DeleteMessage",
        "GetQueueUrl",
        "SetQueueAttributes",
        "TagQueue",
        "PurgeQueue",
        "DeleteQueue",
    ] {
        let answer = sqs.queue("a").call(action, all.clone());
        assert!(
            code(&answer) == "NonExistentQueue"
                && answer.text().contains("The specified queue does not exist."),
            "{}",
            answer.text()
        );
    }
    assert_eq!(sqs.ok("ListQueues", json!({})), json!({}));
}

#[test]
fn creating_a_queue_again_changes_nothing() {
    let (_broker, sqs) = start(&[]);
    let attributes = json!({"VisibilityTimeout": "0", "Policy": r#"{"a": 1}"#});
    sqs.create("orders", attributes.clone()).send("kept");
    for again in [
        attributes,
        json!({"SqsManagedSseEnabled": "true"}),
        json!({"Policy": r#"{ "a":1 }"#, "DelaySeconds": "0", "KmsDataKeyReusePeriodSeconds": "300"}),
    ] {
        assert_eq!(sqs.create("orders", again).counts(), [1, 0, 0]);
    }

    assert_eq!(
        sqs.refused(
            "CreateQueue",
            json!({"QueueName": "orders", "Attributes": {"VisibilityTimeout": "30"}})
        ),
        "QueueAlreadyExists"
    );
    assert_eq!(sqs.queue("orders").attributes()["VisibilityTimeout"], "0");
}

#[test]
fn the_refusal_of_a_large_message_has_the_words_that_applications_look_for() {
    let (_broker, sqs) = start(&[]);
    let queue = sqs.create("a", json!({"MaximumMessageSize": "1024"}));
    let refusal = queue.call("SendMessage", json!({"MessageBody": "x".repeat(2_000)}));
    assert_eq!(code(&refusal), "InvalidParameterValue");
    assert!(refusal.text().contains("Message must be shorter than 1024 bytes"));
}

#[test]
fn attributes_and_tags_survive_a_crash() {
    let (mut broker, sqs) = start(&[]);
    let attributes = json!({
        "VisibilityTimeout": "43200", "DelaySeconds": "900", "ReceiveMessageWaitTimeSeconds": "20", "MaximumMessageSize": "4096",
        "MessageRetentionPeriod": "60", "Policy": "{}", "KmsMasterKeyId": "alias/a", "KmsDataKeyReusePeriodSeconds": "600",
        "RedriveAllowPolicy": r#"{"redrivePermission": "denyAll"}"#, "DeduplicationScope": "messageGroup",
        "FifoThroughputLimit": "perMessageGroupId", "FifoQueue": "true", "ContentBasedDeduplication": "true",
    });
    sqs.ok("CreateQueue", json!({"QueueName": "a.fifo", "Attributes": {"FifoQueue": "True"}, "tags": {"team": "a", "old": "1"}}));
    let queue = sqs.queue("a.fifo");
    queue.set(attributes.clone());
    queue.ok("TagQueue", json!({"Tags": {"team": "b", "Team": ""}}));
    queue.ok("UntagQueue", json!({"TagKeys": ["old", "never"]}));
    broker.kill();
    broker.restart();
    let queue = Sqs::of(&broker).queue("a.fifo");
    let names: Vec<_> = attributes.as_object().expect("an object").keys().collect();
    assert_eq!(
        queue.ok("GetQueueAttributes", json!({"AttributeNames": names}))["Attributes"],
        attributes
    );
    assert_eq!(queue.ok("ListQueueTags", json!({})), json!({"Tags": {"team": "b", "Team": ""}}));

    queue.set(json!({"Policy": "", "SqsManagedSseEnabled": "true"}));
    let left = queue.ok(
        "GetQueueAttributes",
        json!({"AttributeNames": ["Policy", "KmsMasterKeyId", "SqsManagedSseEnabled"]}),
    );
    assert_eq!(left["Attributes"], json!({"SqsManagedSseEnabled": "true"}));
}

#[test]
fn wrong_attributes_and_tags_change_nothing() {
    let (_broker, sqs) = start(&[]);
    let queue = sqs.create("orders", json!({}));
    let before = queue.attributes();
    let huge = "x".repeat(1 << 20);
    for (name, value, expected) in [
        ("Colour", "red", "InvalidAttributeName"),
        (&huge, "red", "InvalidAttributeName"),
        ("QueueArn", "a", "InvalidAttributeName"),
        ("FifoQueue", "true", "InvalidAttributeName"),
        ("DeduplicationScope", "queue", "InvalidAttributeName"),
        ("VisibilityTimeout", "43201", "InvalidAttributeValue"),
        ("MaximumMessageSize", "1023", "InvalidAttributeValue"),
        ("Policy", "[", "InvalidAttributeValue"),
        ("KmsMasterKeyId", &huge, "InvalidAttributeValue"),
        ("RedriveAllowPolicy", r#"{"redrivePermission": "byQueue"}"#, "InvalidParameterValue"),
    ] {
        let answer = queue
            .call("SetQueueAttributes", json!({"Attributes": {"DelaySeconds": "5", name: value}}));
        assert_eq!(code(&answer), expected, "{}", answer.text());
        assert!(answer.body.len() < 1_000, "{}", answer.text());
    }

    assert_eq!(queue.attributes(), before);
    let longest: Map<String, Value> =
        (0..50).map(|at| (format!("{at:𝄞>128}"), "𝄞".repeat(256).into())).collect();
    queue.ok("TagQueue", json!({"Tags": longest}));
    assert_eq!(
        queue.refused("TagQueue", json!({"Tags": {"one more": ""}})),
        "InvalidParameterValue"
    );
    assert_eq!(queue.ok("ListQueueTags", json!({}))["Tags"], Value::from(longest));
    for tags in [
        json!({"": "a"}),
        json!({"aws:a": "a"}),
        json!({"a": "v".repeat(257)}),
        json!({"a\u{1b}": "a"}),
    ] {
        assert_eq!(
            sqs.refused("CreateQueue", json!({"QueueName": "new", "tags": tags})),
            "InvalidParameterValue"
        );
    }
}

#[test]
fn queues_are_listed_by_prefix_and_in_pages() {
    let (_broker, sqs) = start(&[]);
    let urls = ["a-1", "a-2", "a-3", "b-a-"].map(|name| sqs.create(name, json!({})).url);
    assert_eq!(
        sqs.ok("ListQueues", json!({"QueueNamePrefix": "a-"})),
        json!({"QueueUrls": urls[..3]})
    );
    let first = sqs.ok("ListQueues", json!({"MaxResults": 2}));
    assert_eq!(first["QueueUrls"], json!(urls[..2]));
    assert_eq!(
        sqs.ok("ListQueues", json!({"MaxResults": 2, "NextToken": first["NextToken"]})),
        json!({"QueueUrls": urls[2..]})
    );
    for wrong in [json!({"MaxResults": 1_001}), json!({"NextToken": "x"})] {
        assert_eq!(sqs.refused("ListQueues", wrong), "InvalidParameterValue");
    }
}

#[test]
fn a_purge_and_a_delete_take_effect_at_once() {
    let (_broker, sqs) = start(&[]);
    let queue = sqs.create("orders", json!({}));
    for _ in 0..2 {
        queue.send("hidden");
        let hidden = queue.one();
        queue.send("visible");
        queue.send_with("delayed", json!({"DelaySeconds": 900}));
        assert_eq!(queue.counts(), [1, 1, 1]);
        queue.ok("PurgeQueue", json!({}));
        assert_eq!(queue.counts(), [0, 0, 0]);
        queue.delete(&hidden);
    }

    queue.send("old");
    let old = queue.one();
    queue.ok("DeleteQueue", json!({}));
    sqs.create("orders", json!({})).send("new");
    assert_eq!(code(&queue.try_delete(&old)), "ReceiptHandleIsInvalid");
    assert_eq!(queue.one()["Body"], "new");
}

#[test]
fn a_permission_is_a_statement_of_the_policy() {
    let (_broker, sqs) = start(&[]);
    let queue = sqs.create("orders", json!({}));
    let permission =
        json!({"Label": "shop", "AWSAccountIds": ["111111111111"], "Actions": ["SendMessage"]});
    queue.ok("AddPermission", permission.clone());
    assert_eq!(queue.refused("AddPermission", permission), "InvalidParameterValue");

    let policy: Value =
        serde_json::from_str(queue.attributes()["Policy"].as_str().expect("a policy"))
            .expect("JSON");
    let principal = json!({"AWS": "arn:aws:iam::111111111111:root"});
    assert_eq!(
        policy["Statement"],
        json!([{"Sid": "shop", "Effect": "Allow", "Principal": principal, "Action": "SQS:SendMessage", "Resource": queue.arn}])
    );

    queue.ok("RemovePermission", json!({"Label": "shop"}));
    assert_eq!(queue.attributes()["Policy"], Value::Null);
    assert_eq!(
        queue.refused("RemovePermission", json!({"Label": "shop"})),
        "InvalidParameterValue"
    );
}

#[test]
fn an_allow_policy_may_have_null_for_its_sources() {
    let (_broker, sqs) = start(&[]);
    let closed = sqs.create("closed", json!({"RedriveAllowPolicy": r#"{"redrivePermission": "denyAll", "sourceQueueArns": null}"#}));
    assert_eq!(
        sqs.refused(
            "CreateQueue",
            json!({"QueueName": "orders", "Attributes": closed.as_target(1)})
        ),
        "InvalidParameterValue"
    );
}
