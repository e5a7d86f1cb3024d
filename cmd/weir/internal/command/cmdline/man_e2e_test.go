//go:build e2e

package cmdline

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

func TestManPageRendersWithoutWarnings(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "man", "man-db")
	file := filepath.Join(t.TempDir(), "weir.1")
	proxytest.Must(t, os.WriteFile(file, []byte(manPage(allHelp(nil), "dev")), 0o600))
	cmd := exec.Command("man", "--warnings", "--local-file", file)
	var warnings strings.Builder
	cmd.Stderr = &warnings
	text, err := cmd.Output()
	if err != nil || warnings.Len() > 0 {
		t.Fatalf("man: %v\n%s", err, &warnings)
	}
	if !strings.Contains(string(text), "-splitter.linger") {
		t.Errorf("man shows\n%.2000s", text)
	}
}
