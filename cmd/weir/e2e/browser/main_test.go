//go:build e2e

// Package browser plays streams in Chromium, with the edge's own pages and hls.js, dash.js, Shaka and video.js.
package browser

import (
	"testing"

	"weir/cmd/weir/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
