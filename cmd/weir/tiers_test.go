package main

import (
	"path/filepath"
	"strings"
	"testing"
)

// go test ./... needs only Go, builds nothing itself, and retries nothing.
func TestQuickTestsNeedOnlyGo(t *testing.T) {
	t.Parallel()
	needTag := strings.Fields(`proxytest.Need proxytest.Missing proxytest.Retry cliptest.Encode cliptest.MPEG2Video
		harness.Need harness.NewLAN harness.RunFFmpeg harness.Binary harness.ForEachRelease
		harness.WithLastRelease testing.Short ("git"`)
	needTag = append(needTag, `"go", "build"`)
	for _, file := range repoFiles(t, `_test\.go$`) {
		text := readText(t, file)
		if strings.HasPrefix(text, "//go:build e2e") || filepath.Base(file) == "tiers_test.go" {
			continue
		}
		if strings.Contains(filepath.ToSlash(file), "/cmd/weir/e2e/") {
			t.Errorf("%s lacks the build tag e2e", file)
		}
		for _, use := range needTag {
			if strings.Contains(text, use) {
				t.Errorf("%s uses %s, but lacks the build tag e2e", file, use)
			}
		}
	}
}
