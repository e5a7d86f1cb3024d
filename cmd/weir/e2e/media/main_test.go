//go:build e2e

// Package media plays streams with ffmpeg, GStreamer and VLC.
package media

import (
	"testing"

	"weir/cmd/weir/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
