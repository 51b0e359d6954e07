//! Tests of `examples/kubernetes`. They parse the pod's flags as `esker serve` does, and run its `preStop` hook in a shell.

use super::{Command, parse};
use crate::config::{self, Config};
use serde::Deserialize as _;
use serde_json::{Value, json};
use std::ffi::OsString;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

/// Returns the Kubernetes objects in the example's YAML file `name`.
fn objects(name: &str) -> Vec<Value> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/kubernetes");
    let text = std::fs::read_to_string(folder.join(name)).unwrap();
    yaml_serde::Deserializer::from_str(&text).map(|object| Value::deserialize(object).unwrap()).collect()
}

fn object(kind: &str, name: &str) -> Value {
    let is_wanted = |object: &Value| object["kind"] == kind && object["metadata"]["name"] == name;
    objects("esker.yaml").into_iter().find(is_wanted).unwrap()
}

fn set() -> Value {
    object("StatefulSet", "esker")
}

fn pod_spec() -> Value {
    set()["spec"]["template"]["spec"].clone()
}

fn container() -> Value {
    pod_spec()["containers"][0].clone()
}

fn texts(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().unwrap().iter().map(|text| text.as_str().unwrap())
}

/// The configuration of the node in a pod.
fn config_of(pod: &str) -> Config {
    let container = container();
    let expanded = |text: &str| {
        let text = text.replace("$(POD_NAME)", pod).replace("$(POD_NAMESPACE)", "shop");
        assert!(!text.contains("$("), "{text}");
        text
    };
    let words = texts(&container["command"]).chain(texts(&container["args"])).map(expanded);
    let Command::Serve(serve) = parse(words.map(OsString::from)).unwrap().command else {
        panic!("no server")
    };
    // Without labels and secrets, these variables are empty or missing.
    let environment = [("ESKER_ZONE".to_owned(), String::new())];
    config::load(None, environment.into_iter(), serve.options().iter().cloned()).unwrap()
}

fn port(address: &str) -> u64 {
    address.rsplit_once(':').unwrap().1.parse().unwrap()
}

#[test]
fn nodes_find_each_other() {
    let set = set();
    let service = set["spec"]["serviceName"].as_str().unwrap();
    let address = |pod: u64| config_of(&format!("esker-{pod}")).advertise_peer.unwrap();
    let first: Vec<String> = (0..u64::from(Config::default().replicas)).map(address).collect();
    for pod in 0..12 {
        let config = config_of(&format!("esker-{pod}"));
        assert_eq!(config.join, first);
        for advertised in [config.advertise_peer, config.advertise_resp, config.advertise_http] {
            let host = format!("esker-{pod}.{service}");
            assert!(advertised.unwrap().split([':', '.']).take(2).eq(host.split('.')));
        }
    }
    // Only a headless service gives DNS names to pods. Pods need these names before they are ready.
    let names = &object("Service", service)["spec"];
    assert_eq!((&names["clusterIP"], &names["publishNotReadyAddresses"]), (&json!("None"), &json!(true)));
    assert_eq!(set["spec"]["podManagementPolicy"], "Parallel");
}

#[test]
fn ports_agree() {
    let (config, container) = (config_of("esker-0"), container());
    let listens = |name: &Value| match name.as_str().unwrap() {
        "resp" => (port(&config.listen_resp), port(config.advertise_resp.as_ref().unwrap())),
        "peer" => (port(&config.listen_peer), port(config.advertise_peer.as_ref().unwrap())),
        "http" => (port(&config.listen_http), port(config.advertise_http.as_ref().unwrap())),
        other => panic!("no port `{other}`"),
    };
    let list = |ports: &Value| ports.as_array().unwrap().clone();
    for declared in list(&container["ports"]) {
        let number = declared["containerPort"].as_u64().unwrap();
        assert_eq!(listens(&declared["name"]), (number, number));
    }
    for service in ["esker", "esker-client"] {
        for open in list(&object("Service", service)["spec"]["ports"]) {
            assert_eq!(listens(&open["name"]).0, open["port"].as_u64().unwrap());
            assert!(open["targetPort"].is_null() || open["targetPort"] == open["name"]);
        }
    }
    for rule in list(&object("NetworkPolicy", "esker")["spec"]["ingress"]) {
        for open in list(&rule["ports"]) {
            assert!(listens(&open["port"]).0 > 0);
        }
    }
    for (probe, path) in [("livenessProbe", "/healthz"), ("readinessProbe", "/readyz")] {
        assert_eq!(container[probe]["httpGet"], json!({ "path": path, "port": "http" }));
    }
    // `esker cluster` in a pod asks the default address.
    assert_eq!(port(&config.listen_http), port(&Config::default().listen_http));
}

#[test]
fn all_objects_mean_the_same_pods() {
    let labels = set()["spec"]["template"]["metadata"]["labels"].clone();
    let mut selectors = vec![
        set()["spec"]["selector"]["matchLabels"].clone(),
        object("Service", "esker")["spec"]["selector"].clone(),
        object("Service", "esker-client")["spec"]["selector"].clone(),
        object("PodDisruptionBudget", "esker")["spec"]["selector"]["matchLabels"].clone(),
        object("NetworkPolicy", "esker")["spec"]["podSelector"]["matchLabels"].clone(),
    ];
    let spec = pod_spec();
    let spread = spec["topologySpreadConstraints"].as_array().unwrap().iter();
    selectors.extend(spread.map(|constraint| constraint["labelSelector"]["matchLabels"].clone()));
    assert!(selectors.iter().all(|selector| *selector == labels), "{selectors:?}");
    let scaled = &objects("autoscaler.yaml")[0]["spec"];
    assert_eq!(
        scaled["scaleTargetRef"],
        json!({ "apiVersion": "apps/v1", "kind": "StatefulSet", "name": "esker" })
    );
    // The autoscaler must keep at least as many nodes as each key has copies.
    assert_eq!(scaled["minReplicas"], Config::default().replicas);
}

/// Runs the `preStop` hook of `pod` with stub commands that record their arguments. `replicas` is what the `kubectl` stub prints,
/// or `None` to make it fail. Returns the recorded arguments of `kubectl` and of `esker`.
fn stop(pod: &str, replicas: Option<&str>) -> (String, String) {
    let dir = tempfile::tempdir().unwrap();
    let program = |name: &str, script: &str| {
        let path = dir.path().join(name);
        std::fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
    };
    let answer = replicas.map_or("exit 1".to_owned(), |replicas| format!("printf {replicas}"));
    program("kubectl", &format!("echo \"$@\" >kubectl.said; {answer}"));
    // The first call fails, so the hook has to try again.
    program("esker", "[ -e esker.said ]; done=$?; echo \"$@\" >>esker.said; exit $done");
    program("sleep", "");
    let container = container();
    let hook: Vec<&str> = texts(&container["lifecycle"]["preStop"]["exec"]["command"]).collect();
    let mut command = std::process::Command::new(hook[0]);
    command.args(&hook[1..]).current_dir(dir.path()).env_clear().env("PATH", dir.path()).env("POD_NAME", pod);
    let ended = command.output().unwrap();
    assert!(ended.status.success(), "{ended:?}");
    let said = |name| std::fs::read_to_string(dir.path().join(name)).unwrap_or_default();
    (said("kubectl.said"), said("esker.said"))
}

#[test]
fn only_a_pod_that_goes_for_good_leaves_the_cluster() {
    for (pod, replicas) in [
        ("esker-2", Some("3")),
        ("esker-9", Some("10")),
        // All nodes stop.
        ("esker-0", Some("0")),
        ("esker-2", Some("0")),
        // The StatefulSet was deleted, or Kubernetes does not answer.
        ("esker-2", None),
    ] {
        assert_eq!(stop(pod, replicas).1, "", "{pod} of {replicas:?}");
    }
    for (pod, replicas) in [("esker-3", "3"), ("esker-10", "9"), ("esker-1", "1")] {
        let (asked, done) = stop(pod, Some(replicas));
        assert!(asked.starts_with("get statefulset esker --subresource=scale "), "{asked}");
        let attempts: Vec<&str> = done.lines().collect();
        assert_eq!(attempts, ["cluster drain --allow-fewer-copies"; 2], "{pod} of {replicas}");
        let words = "esker".split(' ').chain(attempts[0].split(' '));
        assert!(matches!(parse(words.map(OsString::from)).unwrap().command, Command::Cluster(_)));
    }
    let rules = json!([{
        "apiGroups": ["apps"], "resources": ["statefulsets/scale"], "resourceNames": ["esker"], "verbs": ["get"]
    }]);
    assert_eq!(object("Role", "esker")["rules"], rules);
}
