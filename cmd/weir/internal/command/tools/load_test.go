//go:build e2e

package tools

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"weir/cmd/weir/internal/cli"
)

func TestLoadReportsAllFlagErrors(t *testing.T) {
	f := func(args string, want ...string) {
		t.Helper()
		var out bytes.Buffer
		err := LoadCommand(t.Context(), cli.CommandInvocation{Args: strings.Fields(args), Stdout: &out, Stderr: &out})
		for _, w := range want {
			if !errors.Is(err, cli.ErrUsage) || !strings.Contains(err.Error(), w) ||
				strings.Contains(err.Error(), "secret") || out.Len() > 0 {
				t.Errorf("load %s: %v, want %q", args, err, w)
			}
		}
	}
	f("", "-url is required")
	f("-viewers 0 -transport pigeon -for 0s -every -1s -stall -1", "-url", "-viewers 0", `-transport "pigeon"`,
		"-for 0s", "-every -1s", "-stall -1")
	f("-url ftp://joe:secret@h/x", "-url: must be")
	f("-url rtsp:///x", "-url: missing host")
	f("-url rtsp://joe:secret@h:x/", "-url: invalid port")
	f("-url rtsp://h/%zz?token=secret", "-url: invalid URL escape")
	f("-url http://h/x -transport udp", "only rtsp:// and WHEP support it")
	f("-url rtsps://h/x -transport udp", "only rtsp:// and WHEP support it")
	f("-url http://h/x -stall 1", "-stall 1: only RTSP")
	f("-url rtsp://h/x -transport udp -stall 1", "-stall 1: only RTSP")
	f("-url rtsp://h/x -viewers 2 -stall 3", "-stall 3")
	f("-url rtsp://h/x -viewers 1000000", "-viewers 1000000: must be 1 to 50000")
	f("-url rtsp://h/x -viewers 101 -every 100ms -for 10s",
		"-for 10s: must be at least twice the time to start 101 viewers")
	f("-url rtsp://h/x -viewers 50000 -every 2000000h -for 10s", "-for 10s: must be at least twice")
	f("-url rtsp://h/x rtsp://h/y", "unexpected argument")
}
