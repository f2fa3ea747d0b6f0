//! Runs the pods of manifests without Kubernetes, with their own arguments, variables, user, mounts
//! and probes.
//!
//! A container is a process in a mount namespace and a root folder that has this machine's `/usr`.
//! Its image is this build's binary, and DNS is `/etc/hosts`. Pods share the network, so each
//! listens on a loopback address of its own instead of 0.0.0.0.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use rustix::process::Signal;
use serde_json::Value;

use crate::support::broker::binary;
use crate::support::child::Finish;
use crate::support::signal::signal;
use crate::support::{report, tool};

/// Mounts pairs of paths until `--`, and runs the rest.
const ENTER: &str =
    r#"while [ "$1" != -- ]; do mount --bind "$1" "$2"; shift 2; done; shift; exec "$@""#;

/// A namespace of Kubernetes. Its pods are killed when it is dropped.
pub(crate) struct Pods {
    /// The objects of the release. Changing them does not affect running pods.
    pub(crate) objects: Vec<Value>,
    /// The process and the address of each pod of the StatefulSet, by its ordinal.
    running: BTreeMap<u64, (Child, String)>,
    folder: tempfile::TempDir,
}

/// The one object of a kind.
#[track_caller]
pub(crate) fn object<'a>(objects: &'a [Value], kind: &str) -> &'a Value {
    objects
        .iter()
        .find(|object| object["kind"] == kind)
        .unwrap_or_else(|| panic!("there is no {kind}"))
}

/// Whether a pod of the template has all labels of the selector.
pub(crate) fn selects(selector: &Value, template: &Value) -> bool {
    selector
        .as_object()
        .expect("labels")
        .iter()
        .all(|(name, value)| template["metadata"]["labels"][name] == *value)
}

pub(crate) fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

#[track_caller]
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is no text"))
}

impl Pods {
    /// If this user cannot run pods, reports a skip and returns `None`.
    pub(crate) fn new(objects: Vec<Value>) -> Option<Pods> {
        let is_root = || {
            rustix::process::geteuid().is_root()
                || report::skipped("only root can run pods without Kubernetes")
        };
        if !tool::are_installed(&["unshare", "curl"]) || !is_root() {
            return None;
        }

        let pods = Pods {
            objects,
            running: BTreeMap::new(),
            folder: tempfile::tempdir().expect("a temporary directory"),
        };
        for (name, content) in [
            ("root/etc/nsswitch.conf", "hosts: files\n"),
            ("root/qwer-q", ""),
            ("root/dev/null", ""),
        ] {
            pods.write(name, content.as_bytes());
        }
        Some(pods)
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Writes a file, such as `secrets/NAME/KEY`.
    pub(crate) fn write(&self, name: &str, content: &[u8]) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().expect("it is in a folder")).expect("the folder is ours");
        fs::write(path, content).expect("the folder is ours");
    }

    fn set(&self) -> &Value {
        object(&self.objects, "StatefulSet")
    }

    /// The ordinals of the StatefulSet's pods.
    pub(crate) fn ordinals(&self) -> Vec<u64> {
        let spec = &self.set()["spec"];
        let first = spec["ordinals"]["start"].as_u64().unwrap_or(0);
        (first..first + spec["replicas"].as_u64().expect("a number")).collect()
    }

    /// Starts a pod, with a new address as in Kubernetes.
    pub(crate) fn start(&mut self, ordinal: u64) {
        static STARTED: AtomicU32 = AtomicU32::new(1);
        let process = std::process::id();
        let address = format!(
            "127.{}.{}.{}",
            1 + (process >> 8) % 250,
            process % 256,
            STARTED.fetch_add(1, Ordering::Relaxed)
        );
        let mut command = self.broker(ordinal, &address, None);
        let child =
            command.stdin(Stdio::null()).stdout(Stdio::null()).spawn().expect("unshare starts");
        self.running.insert(ordinal, (child, address));
        self.publish_names();
    }

    /// Deletes a pod, and asserts that it shuts down gracefully.
    pub(crate) fn delete(&mut self, ordinal: u64) {
        let (mut child, _) = self.running.remove(&ordinal).expect("the pod runs");
        signal(&child, Signal::TERM);
        assert!(child.finish().status.success());
        self.publish_names();
    }

    /// Whether the `livenessProbe` or the `readinessProbe` of a pod succeeds.
    pub(crate) fn passes(&self, ordinal: u64, probe: &str) -> bool {
        let container = &self.set()["spec"]["template"]["spec"]["containers"][0];
        let get = &container[probe]["httpGet"];
        let port = &list(&container["ports"])
            .find(|port| port["name"] == get["port"])
            .expect("the port is named")["containerPort"];
        let url = format!(
            "{}://{}:{port}{}",
            text(&get["scheme"]),
            self.running[&ordinal].1,
            text(&get["path"])
        );
        Command::new("curl")
            .args(["--silent", "--fail", "--insecure", "--noproxy", "*", &url])
            .finish()
            .status
            .success()
    }

    /// `kubectl exec POD -- qwer-q ...` in the first pod.
    pub(crate) fn exec(&self, arguments: &[&str]) -> Output {
        let (ordinal, (_, address)) = self.running.first_key_value().expect("a pod runs");
        self.broker(*ordinal, address, Some(arguments)).finish()
    }

    /// `kubectl exec -i POD -- qwer-q ...` in the first pod.
    pub(crate) fn exec_with_stdin(&self, arguments: &[&str], input: &str) -> Output {
        let (ordinal, (_, address)) = self.running.first_key_value().expect("a pod runs");
        let mut command = self.broker(*ordinal, address, Some(arguments));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("unshare starts");

        let stdin = child.stdin.take();
        stdin.expect("stdin is piped").write_all(input.as_bytes()).expect("the input is read");
        child.finish()
    }

    /// Runs the containers of a job's pod one after the other, until one fails. Returns the output
    /// of the last one.
    pub(crate) fn run_job(&self, job: &Value, name: &str) -> Output {
        let spec = &job["spec"]["template"]["spec"];
        let mut last: Option<Output> = None;
        for container in list(&spec["initContainers"]).chain(list(&spec["containers"])) {
            if last.as_ref().is_none_or(|last| last.status.success()) {
                last = Some(
                    self.container(
                        spec,
                        container,
                        name,
                        ("batch.kubernetes.io/job-name", name),
                        "127.0.0.1",
                    )
                    .finish(),
                );
            }
        }
        last.expect("a pod has a container")
    }

    /// The command of the outbox relay's container.
    pub(crate) fn relay(&self) -> Command {
        let spec = &object(&self.objects, "Deployment")["spec"]["template"]["spec"];
        self.container(spec, &spec["containers"][0], "relay", ("", ""), "127.0.0.1")
    }

    fn broker(&self, ordinal: u64, address: &str, arguments: Option<&[&str]>) -> Command {
        let spec = &self.set()["spec"]["template"]["spec"];
        let mut container = spec["containers"][0].clone();
        if let Some(arguments) = arguments {
            container["args"] = arguments.into();
        }
        let pod = format!("{}-{ordinal}", text(&self.set()["metadata"]["name"]));
        self.container(
            spec,
            &container,
            &pod,
            ("apps.kubernetes.io/pod-index", &ordinal.to_string()),
            address,
        )
    }

    /// Writes `/etc/hosts`. A headless service has a name for each pod. Any other service resolves
    /// to the last pod, which is not the leader of a new cluster.
    fn publish_names(&self) {
        let set = self.set();
        let mut hosts = String::new();
        for service in self.objects.iter().filter(|object| object["kind"] == "Service") {
            let name = &service["metadata"]["name"];
            let spec = &service["spec"];
            assert!(selects(&spec["selector"], &set["spec"]["template"]), "{name} has no pods");
            let domain = format!(
                "{}.{}.svc.cluster.local",
                text(name),
                text(&service["metadata"]["namespace"])
            );
            if spec["clusterIP"] != "None" {
                hosts.extend(
                    self.running
                        .values()
                        .next_back()
                        .map(|(_, address)| format!("{address} {domain}\n")),
                );
            } else if *name == set["spec"]["serviceName"]
                && spec["publishNotReadyAddresses"] == true
            {
                let pod = text(&set["metadata"]["name"]);
                hosts.extend(self.running.iter().map(|(ordinal, (_, address))| {
                    format!("{address} {pod}-{ordinal}.{domain}\n")
                }));
            }
        }
        self.write("hosts", hosts.as_bytes());
        fs::rename(self.path("hosts"), self.path("root/etc/hosts")).expect("the folder is ours");
    }

    /// `label` is the one that the pod's controller adds.
    fn container(
        &self,
        spec: &Value,
        container: &Value,
        pod: &str,
        label: (&str, &str),
        address: &str,
    ) -> Command {
        let mut variables = BTreeMap::new();
        for variable in list(&container["env"]) {
            let secret = &variable["valueFrom"]["secretKeyRef"];
            let field = &variable["valueFrom"]["fieldRef"];
            let value = if secret.is_object() {
                fs::read_to_string(self.path(&format!(
                    "secrets/{}/{}",
                    text(&secret["name"]),
                    text(&secret["key"])
                )))
                .expect("a secret")
            } else if field.is_object() {
                assert_eq!(field["fieldPath"], format!("metadata.labels['{}']", label.0));
                label.1.to_owned()
            } else {
                expand(text(&variable["value"]), &variables)
            };
            variables.insert(text(&variable["name"]), value);
        }

        let root = self.path("root");
        let security = &spec["securityContext"];
        let group =
            u32::try_from(security["fsGroup"].as_u64().expect("a number")).expect("a group");
        let system = ["/usr", "/bin", "/lib", "/lib64"]
            .into_iter()
            .filter(|folder| Path::new(folder).exists());
        let volumes = list(&container["volumeMounts"]).map(|mount| {
            (self.volume(spec, &mount["name"], pod, group), text(&mount["mountPath"]))
        });
        let mut command = Command::new("unshare");
        command.args(["--mount", "--propagation", "private", "sh", "-ec", ENTER, "sh"]);
        for (source, target) in system.map(|folder| (PathBuf::from(folder), folder)).chain(volumes)
        {
            let target = root.join(&target[1..]);
            fs::create_dir_all(&target).expect("the folder is ours");
            command.arg(source).arg(target);
        }

        command.arg(binary()).arg(root.join("qwer-q")).arg("/dev/null").arg(root.join("dev/null"));
        let user = format!("--userspec={}:{}", security["runAsUser"], security["runAsGroup"]);
        command.args(["--", "chroot", &user, &format!("--groups={group}")]).arg(root);
        // The image's variables, with the pod's own address instead of the default.
        command.args(["/usr/bin/env", "-i", "PATH=/usr/bin:/bin", "QWERQ_DATA_DIR=/data"]);
        command
            .arg(format!("QWERQ_BIND={address}"))
            .args(variables.iter().map(|(name, value)| format!("{name}={value}")));
        if list(&container["args"]).any(|argument| text(argument).starts_with("--cluster-node-id"))
        {
            command.arg(format!("QWERQ_CLUSTER_BIND={address}:9878"));
        }

        command.args(container["command"].is_null().then_some("/qwer-q"));
        command.args(
            list(&container["command"])
                .chain(list(&container["args"]))
                .map(|word| expand(text(word), &variables)),
        );
        command
    }

    /// The folder of a volume: `claims/NAME`, or a copy of a secret. As in Kubernetes, it belongs
    /// to root and to `fsGroup`.
    fn volume(&self, spec: &Value, name: &Value, pod: &str, group: u32) -> PathBuf {
        let own = |path: &Path, mode: u64| {
            chown(path, Some(0), Some(group)).expect("root may");
            fs::set_permissions(path, fs::Permissions::from_mode(mode.try_into().expect("a mode")))
                .expect("root may");
        };
        let volume = list(&spec["volumes"]).find(|volume| volume["name"] == *name);
        let secret = volume.and_then(|volume| volume.get("secret"));
        let folder = self.path(&match volume {
            Some(_) if secret.is_some() => format!("mounted/{pod}"),
            Some(volume) if volume.get("emptyDir").is_some() => format!("empty/{pod}"),
            Some(volume) => {
                format!("claims/{}", text(&volume["persistentVolumeClaim"]["claimName"]))
            }
            None => {
                assert!(
                    list(&self.set()["spec"]["volumeClaimTemplates"])
                        .any(|claim| claim["metadata"]["name"] == *name)
                );
                format!("claims/{}-{pod}", text(name))
            }
        });
        if !folder.exists() {
            fs::create_dir_all(&folder).expect("the folder is ours");
            own(&folder, 0o2770);
            let Some(secret) = secret else { return folder };
            for file in fs::read_dir(self.path("secrets").join(text(&secret["secretName"])))
                .expect("the secret exists")
                .flatten()
            {
                if secret["items"].is_null()
                    || list(&secret["items"]).any(|item| file.file_name() == text(&item["key"]))
                {
                    fs::copy(file.path(), folder.join(file.file_name()))
                        .expect("the folder is ours");
                    own(
                        &folder.join(file.file_name()),
                        secret["defaultMode"].as_u64().unwrap_or(0o644),
                    );
                }
            }
        }
        folder
    }
}

impl Drop for Pods {
    fn drop(&mut self) {
        for (child, _) in self.running.values_mut() {
            // It may have ended already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Replaces `$(NAME)` by the variable, and `$$` by `$`.
pub(crate) fn expand(text: &str, variables: &BTreeMap<&str, String>) -> String {
    let expand = |part: &str| {
        variables
            .iter()
            .fold(part.to_owned(), |part, (name, value)| part.replace(&format!("$({name})"), value))
    };
    text.split("$$").map(expand).collect::<Vec<_>>().join("$")
}
