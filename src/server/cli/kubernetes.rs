//! Tests of `examples/kubernetes`. They parse the pod's flags as `esker serve` does. `tests/kubernetes/run`
//! runs the pods.

use super::{Command, parse};
use crate::config::{Config, Sources};
use serde::Deserialize as _;
use serde_json::{Value, json};
use std::ffi::OsString;
use std::path::Path;

/// Returns the Kubernetes objects in the example's YAML file `name`.
fn objects(name: &str) -> Vec<Value> {
    // A symbolic link, so that the package has the example too.
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("cli/kubernetes");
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
    Sources { file: None, environment: environment.into(), flags: serve.options }.load().unwrap()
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
            let host = format!("esker-{pod}.{service}.shop.svc:");
            assert!(advertised.unwrap().starts_with(&host));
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
fn the_example_is_closed() {
    let variables = container()["env"].as_array().unwrap().clone();
    let password = variables.iter().find(|variable| variable["name"] == "ESKER_PASSWORD").unwrap();
    assert_eq!(password["valueFrom"]["secretKeyRef"], json!({ "name": "esker", "key": "password" }));
    let rules = object("NetworkPolicy", "esker")["spec"]["ingress"].as_array().unwrap().clone();
    assert!(rules.iter().all(|rule| rule["from"].as_array().is_some_and(|from| !from.is_empty())));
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
