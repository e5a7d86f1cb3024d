//go:build e2e

package main

import (
	"testing"

	"weir/proxy/proxytest"
)

// TestLongScripts runs the scripts that play for seconds, or use another program.
func TestLongScripts(t *testing.T) {
	proxytest.Need(t, "curl", "curl")
	proxytest.Need(t, "ffprobe", "ffmpeg")
	proxytest.Need(t, "python3", "python3")
	proxytest.Need(t, "truncate", "coreutils")
	runScripts(t, "testdata/e2e")
}
