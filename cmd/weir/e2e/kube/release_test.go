//go:build e2e

package kube

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// A release is an installation of the chart with the name weir, in a namespace of its own.
type release struct {
	namespace  string
	adminToken string
}

func testdata(name string) string { return harness.RepoPath("cmd/weir/e2e/kube/testdata/" + name) }

// helmArgs returns the arguments of a helm command for the chart with the tests' values.
func helmArgs(command, namespace string, more ...string) []string {
	return append([]string{command, "weir", harness.RepoPath("deploy/chart"), "--namespace", namespace,
		"--values", testdata("values.yaml")}, more...)
}

// install installs the chart with further values, given as YAML. It does not wait for the pods.
func install(t *testing.T, namespace, values string, flags ...string) *release {
	t.Helper()
	r := &release{namespace: namespace}
	run(t, values, "helm", helmArgs("install", namespace, append(flags, "--values", "-")...)...)
	t.Cleanup(func() { r.remove(t) })
	r.adminToken = r.secret(t, "admin-token")
	return r
}

// remove uninstalls the release. After a failure, it first logs the state of the pods.
func (r *release) remove(t *testing.T) {
	if t.Failed() {
		t.Log(r.kubectl(t, "get", "pods", "--output=wide"))
		t.Log(r.kubectl(t, "get", "events", "--field-selector=type=Warning"))
		t.Logf("the pods' logs are in build/kube/logs/%s_*", r.namespace)
	}
	run(t, "", "helm", "uninstall", "weir", "--namespace", r.namespace)
}

// upgrade changes values, given as YAML, and keeps the others. It does not wait for the pods.
func (r *release) upgrade(t *testing.T, values string) {
	t.Helper()
	run(t, values, "helm", "upgrade", "weir", harness.RepoPath("deploy/chart"), "--namespace", r.namespace,
		"--reuse-values", "--values", "-")
}

func (r *release) kubectl(t *testing.T, args ...string) string {
	t.Helper()
	return run(t, "", "kubectl", append([]string{"--namespace", r.namespace}, args...)...)
}

func (r *release) secret(t *testing.T, key string) string {
	t.Helper()
	return r.kubectl(t, "get", "secret/weir", fmt.Sprintf("--template={{index .data %q | base64decode}}", key))
}

func (r *release) serviceIP(t *testing.T, name string) string {
	t.Helper()
	return r.kubectl(t, "get", "service", name, "--template={{.spec.clusterIP}}")
}

// A pod is the state of one edge in Kubernetes.
type pod struct {
	name, ip               string
	isReady, isTerminating bool
	restarts               int
}

func (r *release) pods(t *testing.T) (pods []pod) {
	t.Helper()
	list := decode[struct {
		Items []struct {
			Metadata struct{ Name, DeletionTimestamp string }
			Status   struct {
				PodIP             string
				ContainerStatuses [1]struct {
					Ready        bool
					RestartCount int
				}
			}
		}
	}](t, r.kubectl(t, "get", "--raw", "/api/v1/namespaces/"+r.namespace+"/pods"))
	for _, item := range list.Items {
		container := item.Status.ContainerStatuses[0]
		pods = append(pods, pod{
			name: item.Metadata.Name, ip: item.Status.PodIP, restarts: container.RestartCount,
			isReady: container.Ready, isTerminating: item.Metadata.DeletionTimestamp != "",
		})
	}
	return pods
}

// checkReady returns an error unless pods are exactly n ready ones. It fails the test if a container has restarted.
func checkReady(t *testing.T, pods []pod, n int) error {
	t.Helper()
	ready := 0
	for _, p := range pods {
		if p.restarts > 0 {
			t.Fatalf("the container of %s has restarted", p.name)
		}
		if p.isReady && !p.isTerminating {
			ready++
		}
	}
	if ready != n || len(pods) != n {
		return fmt.Errorf("the release does not have %d ready pods and no others: %+v", n, pods)
	}
	return nil
}

// awaitPods waits until the release has exactly n pods, all ready.
func (r *release) awaitPods(t *testing.T, n int) (pods []pod) {
	t.Helper()
	await(t, proxytest.Timeout, func() error {
		pods = r.pods(t)
		return checkReady(t, pods, n)
	})
	return pods
}

// client opens a connection for each request, so that a Service picks a pod each time.
var client = &http.Client{
	Timeout:   30 * time.Second,
	Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: harness.InsecureTLS()},
}

// request sends a request with a bearer token, if there is one. Any status but 2xx is an error.
func request(method, url, token, body string) (string, error) {
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	res, err := client.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if res.StatusCode/100 != 2 {
		return "", fmt.Errorf("%s %s: %s: %.200s", method, url, res.Status, text)
	}
	return string(text), err
}

// api sends a request to /api/v1 of the pod or Service at ip.
func (r *release) api(method, ip, path, body string) (string, error) {
	return request(method, "http://"+ip+":9090/api/v1"+path, r.adminToken, body)
}

// checkAPI returns an error unless the response to GET path contains text at every pod.
func (r *release) checkAPI(pods []pod, path, text string) error {
	for _, p := range pods {
		got, err := r.api("GET", p.ip, path, "")
		if err != nil {
			return err
		}
		if !strings.Contains(got, text) {
			return fmt.Errorf("%s of %s lacks %s: %.300s", path, p.name, text, got)
		}
	}
	return nil
}
