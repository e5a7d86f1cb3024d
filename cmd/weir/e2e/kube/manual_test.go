//go:build e2e

package kube

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// TestManual runs the helm and kubectl commands of the guide and then of the reference page as written, with the first
// YAML block as values.yaml. The cluster already has the image that the guide builds and pushes.
func TestManual(t *testing.T) {
	needCluster(t)
	var page []byte
	for _, name := range []string{"docs/guides/kubernetes.md", "docs/reference/kubernetes.md"} {
		text, err := os.ReadFile(harness.RepoPath(name))
		proxytest.Must(t, err)
		page = append(page, text...)
	}
	dir := t.TempDir()
	proxytest.Must(t, os.Symlink(harness.RepoPath("deploy"), filepath.Join(dir, "deploy")))
	t.Chdir(dir)

	blocks := regexp.MustCompile("(?s)```yaml\n(# values.yaml.*?)```").FindAllStringSubmatch(string(page), -1)
	commands := regexp.MustCompile(`(?m)^(helm|kubectl) (.*\\\n)*.*`).FindAllString(string(page), -1)
	if len(blocks) == 0 || len(commands) == 0 {
		t.Fatalf("the page has %d blocks of values and %d commands", len(blocks), len(commands))
	}
	proxytest.Must(t, os.WriteFile("values.yaml", []byte(blocks[0][1]), 0o600))
	for _, block := range blocks[1:] {
		run(t, block[1], "helm", "template", "deploy/chart", "--values=values.yaml", "--values=-")
	}
	for _, command := range commands {
		run(t, "", "sh", "-c", command)
	}
}
