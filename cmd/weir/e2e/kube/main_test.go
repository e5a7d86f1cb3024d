//go:build e2e

// Package kube tests the Helm chart and the image in a real Kubernetes. Only make test-kube runs these tests, inside
// deploy/kube/cluster.sh. They enforce wall-clock limits, and so need an otherwise idle machine.
package kube

import (
	"encoding/json"
	"flag"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

var isSelected = flag.Bool("kube", false, "run in the cluster of deploy/kube/cluster.sh, as make test-kube does")

// nodeIP is the address of the cluster's node, where pods reach the test's origins.
const nodeIP = "198.18.0.1"

func TestMain(m *testing.M) { harness.Main(m) }

func needCluster(t *testing.T) {
	t.Helper()
	if !*isSelected {
		t.Skip("run make test-kube")
	}
}

// try runs a program with the given input, and returns its output. The error includes the standard error.
func try(stdin, program string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(stdin), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, stderr.String())
	}
	return string(out), nil
}

// run is like try, but fails the test on an error.
func run(t *testing.T, stdin, program string, args ...string) string {
	t.Helper()
	out, err := try(stdin, program, args...)
	proxytest.Must(t, err)
	return out
}

func decode[T any](t *testing.T, text string) (v T) {
	t.Helper()
	proxytest.Must(t, json.Unmarshal([]byte(text), &v))
	return v
}

// await calls check until it returns nil, and fails the test with its last error after timeout. Unlike
// proxytest.WaitFor, it polls slowly enough for a check that runs kubectl.
func await(t *testing.T, timeout time.Duration, check func() error) {
	t.Helper()
	deadline := time.Now().Add(timeout)
	for tick := time.Tick(500 * time.Millisecond); ; <-tick {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("after %v, %v", timeout, err)
		}
	}
}

// createNamespace creates a namespace that enforces a Pod Security level, and warns of workloads that exceed it.
func createNamespace(t *testing.T, name, level string) {
	t.Helper()
	run(t, "", "kubectl", "create", "namespace", name)
	run(t, "", "kubectl", "label", "namespace", name,
		"pod-security.kubernetes.io/enforce="+level, "pod-security.kubernetes.io/warn="+level)
}
