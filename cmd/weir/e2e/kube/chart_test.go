//go:build e2e

package kube

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// The API server accepts every variant, and the Pod Security level restricted all but the host network.
func TestVariants(t *testing.T) {
	needCluster(t)
	t.Parallel()
	createNamespace(t, "variants", "restricted")
	run(t, "", "kubectl", "apply", "--filename", testdata("servicemonitor.yaml"))
	run(t, "", "kubectl", "wait", "--for=condition=Established", "--filename", testdata("servicemonitor.yaml"))
	for name, kinds := range map[string]string{
		"default":     "deployment poddisruptionbudget secret configmap service",
		"everything":  "deployment horizontalpodautoscaler networkpolicy servicemonitor ingress",
		"statefulset": "statefulset horizontalpodautoscaler networkpolicy",
		"hostnetwork": "deployment",
	} {
		t.Run(name, func(t *testing.T) {
			manifests := run(t, "", "helm",
				helmArgs("template", "variants", "--values", testdata("variants/"+name+".yaml"))...)
			apply := func(flags ...string) (string, error) {
				return try(manifests, "kubectl", append(flags, "apply", "--namespace=variants", "--dry-run=server",
					"--validate=strict", "--filename=-")...)
			}
			created, err := apply("--warnings-as-errors")
			if name == "hostnetwork" {
				if err == nil || !strings.Contains(err.Error(), "hostNetwork=true") {
					t.Errorf("got %v, want a warning of Pod Security", err)
				}
				created, err = apply()
			}
			proxytest.Must(t, err)
			for kind := range strings.FieldsSeq(kinds) {
				if !strings.Contains(created, kind+".") && !strings.Contains(created, kind+"/") {
					t.Errorf("no %s among\n%s", kind, created)
				}
			}
		})
	}
}

// kubectl apply merges the ports of a container by number, as Helm 3 does.
func TestUpgradeAddsBothWebRTCPorts(t *testing.T) {
	needCluster(t)
	t.Parallel()
	createNamespace(t, "ports", "privileged")
	apply := func(value string, flags ...string) string {
		workload := run(t, "", "helm",
			helmArgs("template", "ports", "--show-only=templates/workload.yaml", "--set", value)...)
		return run(t, workload, "kubectl", append(flags, "apply", "--namespace=ports", "--filename=-")...)
	}
	apply("nodeSelector.absent=label")
	ports := apply("webrtc.enabled=true", "--dry-run=server", "--output=jsonpath={..ports[*].hostPort}")
	if !strings.HasSuffix(ports, "8189 8189") {
		t.Errorf("the host ports are %q", ports)
	}
}

func TestSignedLinksNeedADecisionOnState(t *testing.T) {
	needCluster(t)
	t.Parallel()
	f := func(values, want string) {
		t.Helper()
		out, err := try("", "helm", helmArgs("template", "default", "--set", values)...)
		if got := fmt.Sprint(out, err); !strings.Contains(got, want) {
			t.Errorf("%s: %.300s, want %q", values, got, want)
		}
	}
	const keys = "config.admission.keys=/run/keys"
	f(keys, "set stateVolume.enabled")
	f("env[0].name=WEIR_ADMISSION_JWT,env[0].value=/run/jwks", "set stateVolume.enabled")
	f(keys+",stateVolume.enabled=false", "kind: Deployment")
	f(keys+",stateVolume.enabled=true", "kind: StatefulSet")
	f(keys+",diskCache.enabled=true", "kind: StatefulSet")
	f("config.admission.users=/run/users", "kind: Deployment")
}

func TestWebRTCAddress(t *testing.T) {
	needCluster(t)
	t.Parallel()
	manifests := run(t, "", "helm", helmArgs("template", "default", "--set", "webrtc.enabled=true")...)
	run(t, manifests, "kubectl", "apply", "--dry-run=server", "--validate=strict", "--filename=-")
	for _, want := range []string{"-webrtc=:8189", "-webrtc.address=$(NODE_IPS)", "hostPort: 8189, protocol: UDP"} {
		if !strings.Contains(manifests, want) {
			t.Errorf("the manifests lack %q", want)
		}
	}
}

func TestBadValues(t *testing.T) {
	needCluster(t)
	t.Parallel()
	for values, want := range map[string]string{
		"replica: 3":                           "'replica' not allowed",
		"drain: {timeoutSeconds: 5m}":          "/drain/timeoutSeconds",
		"ports: {rtmp: {port: 70000}}":         "/ports/rtmp/port",
		"ports: {admin: {port: 9000}}":         "'admin'",
		"ports: {webrtc: {port: 8189}}":        "'webrtc'",
		"ports: {https: {port: 8443}}":         "need tlsSecret",
		"ports: {rtsp: null, http: null}":      "ports is empty",
		`image: {repository: ""}`:              "set image.repository",
		"autoscaling: {enabled: true}":         "needs a target",
		"ingress: {enabled: true}":             "set ingress.host",
		"config: {drain: {timeout: 1h}}":       "cannot set drain.timeout: use the value drain",
		`config: {http: ":80"}`:                "cannot set http: use the value ports",
		"config: {cluster.advertise: 1.2.3.4}": "the chart sets it",
	} {
		_, err := try(values, "helm", helmArgs("template", "default", "--values", "-")...)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", values, err, want)
		}
	}
}

// A change of the configuration replaces the pods only if they cannot reload it.
func TestOnlySomeChangesRoll(t *testing.T) {
	needCluster(t)
	t.Parallel()
	workload := func(config string) string {
		return run(t, "config: "+config, "helm",
			helmArgs("template", "default", "--show-only=templates/workload.yaml", "--values", "-")...)
	}
	before := workload("{}")
	for config, wantRoll := range map[string]bool{
		"{source: {/cam: rtsp://cam}, origin: [rtsp://origin], admission: {max-viewers: 5}, log.level: debug}": false,
		"{admission: {ban: 5}}":       true,
		"{origin: {balance: hash}}":   true,
		"{vod: {/vod: file:///data}}": true,
	} {
		if rolls := workload(config) != before; rolls != wantRoll {
			t.Errorf("%s: rolls is %v, want %v", config, rolls, wantRoll)
		}
	}
}

// The StatefulSet starts, serves HTTPS, caches on its volume, and gives its metrics to the ServiceMonitor's token.
func TestStatefulSet(t *testing.T) {
	needCluster(t)
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{Addr: nodeIP + ":0", HTTP: nodeIP + ":0"})
	createNamespace(t, "disk", "restricted")
	dir := t.TempDir()
	proxytest.Must(t, harness.WriteKeyPair(dir, "weir"))
	run(t, "", "kubectl", "create", "secret", "tls", "certificate", "--namespace=disk",
		"--cert", filepath.Join(dir, "cert.pem"), "--key", filepath.Join(dir, "key.pem"))
	volumes := []string{createVolume(t, "one"), createVolume(t, "two")}
	r := install(t, "disk", fmt.Sprintf(`
replicas: 2
diskCache: {enabled: true, sizeGiB: 1}
tlsSecret: certificate
ports: {https: {port: 8443, servicePort: 443}}
config: {origin: [%q]}`, origin.HTTPURL()))
	r.awaitPods(t, 2)

	url := "https://" + r.serviceIP(t, "weir") + "/clip.ts"
	await(t, proxytest.Timeout, func() error {
		_, err := request("GET", url, "", "")
		return err
	})
	for _, volume := range volumes {
		if files, err := os.ReadDir(filepath.Join(volume, "cache")); len(files) == 0 {
			t.Errorf("the cache does not use the volume %s: %v", volume, err)
		}
	}

	admin, token := "http://"+r.serviceIP(t, "weir-admin")+":9090", r.secret(t, "metrics-token")
	metrics, err := request("GET", admin+"/metrics", token, "")
	proxytest.Must(t, err)
	for _, name := range []string{"weir_admission_viewers", "weir_front_sent_bytes_total"} {
		if !strings.Contains(metrics, "\n"+name) {
			t.Errorf("no metric %s, which autoscaling needs", name)
		}
	}
	if _, err := request("POST", admin+"/api/v1/config/reload", token, ""); err == nil {
		t.Error("the metrics token allows actions")
	}
}

// createVolume creates a PersistentVolume, because the cluster has no provisioner, and returns its directory.
func createVolume(t *testing.T, name string) string {
	t.Helper()
	dir := "/var/lib/volumes/" + name // in the cluster's memory
	proxytest.Must(t, os.MkdirAll(dir, 0o700))
	run(t, fmt.Sprintf(`
apiVersion: v1
kind: PersistentVolume
metadata: {name: %s}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  local: {path: %s}
  nodeAffinity:
    required: {nodeSelectorTerms: [matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]]}`, name, dir),
		"kubectl", "apply", "--filename=-")
	return dir
}

// On the host network, a pod serves RTP over UDP at the node's address.
func TestHostNetwork(t *testing.T) {
	needCluster(t)
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{Addr: nodeIP + ":0"})
	createNamespace(t, "host", "privileged")
	r := install(t, "host", fmt.Sprintf("config: {origin: [%q]}", origin.URL()),
		"--values", testdata("variants/hostnetwork.yaml"))
	r.awaitPods(t, 1)
	viewer := edgetest.Watch(t, "rtsp://"+nodeIP+":8554"+harness.LivePath, "udp")
	edgetest.WaitForPackets(t, []*edgetest.Watcher{viewer}, 0, 25)
}
