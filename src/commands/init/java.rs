//! Fits the Java files and commands to a project's Maven or Gradle build.

use std::path::Path;

use super::scaffold::{Edit, Template};

const PROTOBUF: &str = "4.36.2";
const GRPC: &str = "1.85.1";

const DEPENDENCIES: &str = template!("java/dependencies.xml");
const PLUGINS: &str = template!("java/plugins.xml");

pub(super) fn template(dir: &Path, is_new: bool) -> Template {
    let mut template = Template {
        lang: "java",
        out: "{{prefix}}queues",
        proto_options: "option java_multiple_files = true;\n\n",
        programs: vec![
            ("src/main/java/{{prefix}}shop/Publisher.java", template!("java/Publisher.java")),
            ("src/main/java/{{prefix}}shop/Billing.java", template!("java/Billing.java")),
            ("src/test/java/{{prefix}}shop/BillingTest.java", template!("java/BillingTest.java")),
        ],
        install: vec!["mvn -q compile".to_owned()],
        run: [
            "mvn -q test",
            "mvn -q compile exec:java -Dexec.mainClass={{prefix}}shop.Publisher",
            "mvn -q compile exec:java -Dexec.mainClass={{prefix}}shop.Billing",
        ],
        values: vec![
            ("dependencies", DEPENDENCIES.trim_end().to_owned()),
            ("plugins", PLUGINS.trim_end().to_owned()),
            ("protobuf", PROTOBUF.to_owned()),
            ("grpc", GRPC.to_owned()),
        ],
        ..Template::default()
    };

    if is_new {
        template.manifests = vec![
            ("pom.xml", template!("java/pom.xml")),
            (".mvn/jvm.config", template!("java/jvm.config")),
        ];
    } else if dir.join("pom.xml").is_file() {
        let lines = |text: &'static str| text.lines().collect::<Vec<_>>();
        template.edits = vec![
            Edit::new(
                "Use Java 25, and add these to the dependencies in pom.xml:",
                &lines(DEPENDENCIES),
            ),
            Edit::new("Add these to its build plugins:", &lines(PLUGINS)),
        ];
    } else {
        template.edits.push(Edit::note(
            "In your Gradle build, use Java 25, add {{prefix}}queues/java to the Java sources, and \
             compile {{prefix}}queues/proto with the plugin com.google.protobuf and \
             protoc-gen-grpc-java. The code needs protobuf-java {{protobuf}}, and grpc-protobuf, \
             grpc-stub and grpc-netty-shaded {{grpc}}. The test needs JUnit.",
        ));
        template.install = vec!["gradle classes".to_owned()];
        template.run = [
            "gradle test",
            "# run the class {{prefix}}shop.Publisher",
            "# run the class {{prefix}}shop.Billing",
        ];
    }
    template
}
