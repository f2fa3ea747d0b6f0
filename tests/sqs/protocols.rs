//! The query protocol, and errors in both protocols.

use serde_json::json;

use crate::support::http::Answer;
use crate::support::sqs::{Sqs, code, result, start};

fn query(sqs: &Sqs<'_>, path: &str, form: &str) -> Answer {
    sqs.post(
        path,
        &[("Content-Type", "application/x-www-form-urlencoded; charset=utf-8")],
        form.as_bytes(),
    )
}

/// The text within the first element of this name.
#[track_caller]
fn within<'a>(answer: &'a Answer, name: &str) -> &'a str {
    let rest = answer
        .text()
        .split_once(&format!("<{name}>"))
        .unwrap_or_else(|| panic!("<{name}> in {}", answer.text()))
        .1;
    rest.split_once(&format!("</{name}>")).expect("the element ends").0
}

#[test]
fn the_query_protocol_accepts_numbered_form_fields_and_returns_xml() {
    let (_broker, sqs) = start(&[]);
    let made = query(
        &sqs,
        "/",
        "Action=CreateQueue&QueueName=a&Attribute.1.Name=VisibilityTimeout&Attribute.1.Value=7&Tag.Key=k&Tag.Value=v",
    );
    assert_eq!(
        within(&made, "CreateQueueResult"),
        format!("<QueueUrl>{}</QueueUrl>", sqs.queue("a").url)
    );
    assert_eq!(Some(within(&made, "RequestId")), made.header("x-amzn-requestid"));

    let at_queue = |form: &str| query(&sqs, "/000000000000/a", form);
    let attribute = at_queue("Action=GetQueueAttributes&AttributeName.1=VisibilityTimeout");
    assert_eq!(within(&attribute, "Attribute"), "<Name>VisibilityTimeout</Name><Value>7</Value>");
    assert_eq!(within(&at_queue("Action=ListQueueTags"), "Tag"), "<Key>k</Key><Value>v</Value>");

    let fields = [
        "10.Id=c",
        "10.MessageBody=%00",
        "2.Id=b",
        "2.MessageBody=two",
        "1.Id=a",
        "1.MessageBody=%3Ca%3E+%26%2B%0D",
        "1.MessageAttribute.1.Name=raw",
        "1.MessageAttribute.1.Value.DataType=Binary",
        "1.MessageAttribute.1.Value.BinaryValue=AP8%3D",
    ];
    let sent = at_queue(&format!(
        "Action=SendMessageBatch{}",
        fields.map(|field| format!("&SendMessageBatchRequestEntry.{field}")).concat()
    ));
    assert!(within(&sent, "SendMessageBatchResultEntry").contains("<Id>a</Id>"), "{}", sent.text());
    assert_eq!(
        (within(&sent, "Code"), within(&sent, "SenderFault")),
        ("InvalidMessageContents", "true")
    );

    let got = at_queue("Action=ReceiveMessage&MaxNumberOfMessages=1&MessageAttributeName.1=All");
    assert_eq!(within(&got, "Body"), "&lt;a&gt; &amp;+&#xD;");
    assert_eq!(
        within(&got, "MessageAttribute"),
        "<Name>raw</Name><Value><BinaryValue>AP8=</BinaryValue><DataType>Binary</DataType></Value>"
    );

    let deleted = at_queue(&format!(
        "Action=DeleteMessage&ReceiptHandle={}",
        within(&got, "ReceiptHandle").replace('+', "%2B")
    ));
    assert!(deleted.status == 200 && !deleted.text().contains("Result"), "{}", deleted.text());
    assert_eq!(sqs.queue("a").counts(), [1, 0, 0]);
}

#[test]
fn errors_use_the_new_name_in_json_and_the_legacy_code_in_the_header_and_xml() {
    let (_broker, sqs) = start(&[]);
    let json = sqs.call("GetQueueUrl", json!({"QueueName": "a"}));
    assert_eq!(
        (json.status, &json.json()["__type"]),
        (400, &json!("com.amazonaws.sqs#QueueDoesNotExist"))
    );
    assert_eq!(
        json.header("x-amzn-query-error"),
        Some("AWS.SimpleQueueService.NonExistentQueue;Sender")
    );

    let xml = query(&sqs, "/", "Action=GetQueueUrl&QueueName=%3C%00");
    assert_eq!(
        (xml.status, within(&xml, "Code"), within(&xml, "Type")),
        (400, "AWS.SimpleQueueService.NonExistentQueue", "Sender")
    );
    assert!(!within(&xml, "Message").contains(['<', '\0']), "{}", xml.text());
}

#[test]
fn a_malformed_request_gets_a_short_error() {
    let (_broker, sqs) = start(&[]);
    sqs.create("a", json!({}));
    let many = json!({"QueueUrl": "a", "Entries": vec![json!({}); 100_000]}).to_string();
    for (action, body, expected) in [
        ("Dance", "{}", "InvalidAction"),
        ("ListQueues", r#"{"QueueNamePrefix": "#, "SerializationException"),
        (
            "ListQueues",
            &json!({"MaxResults": "9".repeat(1 << 20)}).to_string(),
            "InvalidParameterValue",
        ),
        (
            "SendMessage",
            r#"["a", null, "body", null, null, null, null, null]"#,
            "SerializationException",
        ),
        ("SendMessage", "{}", "MissingParameter"),
        ("SendMessageBatch", &many, "InvalidParameterValue"),
    ] {
        let answer = sqs.call_with(action, &[], body.as_bytes());
        assert_eq!(
            (&*code(&answer), answer.body.len() < 1_000),
            (expected, true),
            "{}",
            answer.text()
        );
    }

    for (form, expected) in [
        ("", "MissingAction"),
        ("Action=%3C", "InvalidAction"),
        ("Action=SendMessage&MessageBody=%FF", "MalformedQueryString"),
        ("Action=TagQueue&Tag=a&Tag.1=b&Tag.2.Key.Key=c", "InvalidParameterValue"),
        (&"a&".repeat(100_000), "MalformedQueryString"),
        (&"a.".repeat(100_000), "MalformedQueryString"),
    ] {
        assert_eq!(code(&query(&sqs, "/000000000000/a", form)), expected, "{form:.50}");
    }
}

#[test]
fn empty_lists_and_numbers_are_read_as_older_sdks_and_php_write_them() {
    let (_broker, sqs) = start(&[]);
    let queue = sqs.create("a", json!({"VisibilityTimeout": 5, "SqsManagedSseEnabled": true}));
    assert_eq!(queue.attributes()["VisibilityTimeout"], "5");
    sqs.ok("CreateQueue", json!({"QueueName": "a", "Attributes": [], "tags": []}));
    sqs.ok("ListQueues", json!([]));
    queue.send_with("x", json!({"MessageAttributes": [], "DelaySeconds": 0.0}));
    assert_eq!(
        queue.refused("SendMessage", json!({"MessageBody": "x", "DelaySeconds": 0.5})),
        "InvalidParameterValue"
    );
    assert_eq!(
        within(
            &query(&sqs, "/a", "Action=ReceiveMessage&MessageAttributeNames=&AttributeName="),
            "Body"
        ),
        "x"
    );
    assert_eq!(query(&sqs, "/a", "Action=SendMessage&MessageBody=x&MessageAttribute=").status, 200);
    for empty in ["Entries", "SendMessageBatchRequestEntry"] {
        assert_eq!(
            code(&query(&sqs, "/a", &format!("Action=SendMessageBatch&{empty}="))),
            "EmptyBatchRequest"
        );
    }
}

#[test]
fn queue_urls_use_the_request_host_and_are_resolved_by_name_only() {
    let (_broker, sqs) = start(&[]);
    let behind_a_proxy = [("Host", "queue.test:443"), ("X-Forwarded-Proto", "https")];
    let made = result(&sqs.call_with("CreateQueue", &behind_a_proxy, br#"{"QueueName": "a"}"#));
    assert_eq!(made["QueueUrl"], "https://queue.test:443/000000000000/a");
    for url in ["a", "http://queue.test/123456789012/a/"] {
        sqs.ok("SendMessage", json!({"QueueUrl": url, "MessageBody": "x"}));
    }
    assert_eq!(sqs.queue("a").counts(), [2, 0, 0]);
}
