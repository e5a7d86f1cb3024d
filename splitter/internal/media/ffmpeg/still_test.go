package ffmpeg

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

// script writes a shell script to use as the decoder, and returns its path.
func script(t *testing.T, text string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "decoder")
	proxytest.Must(t, os.WriteFile(name, []byte("#!/bin/sh\n"+text), 0o755))
	return name
}

// The decoder gets the path of its libraries, and not the rest of Weir's environment, which may hold passwords.
func TestEnvironment(t *testing.T) {
	t.Setenv("WEIR_ADMIN_TOKEN", "secret")
	t.Setenv("LD_LIBRARY_PATH", "/opt/ffmpeg/lib")
	got, err := NewDecoder(script(t, "exec /usr/bin/env")).JPEG(t.Context(), nil)
	if err != nil || strings.Contains(string(got), "WEIR_") || !strings.Contains(string(got), "=/opt/ffmpeg/lib\n") {
		t.Errorf("%s, %v", got, err)
	}
}

// A missing, failing or hanging decoder yields an error that names the cause, and leaves no process behind.
func TestFailures(t *testing.T) {
	t.Parallel()
	f := func(program, want string) {
		t.Helper()
		if _, err := NewDecoder(program).JPEG(t.Context(), make([]byte, 1<<20)); err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", program, err, want)
		}
	}
	f("", ErrNoDecoder.Error())
	f("/none/decoder", ErrNoDecoder.Error())
	f(script(t, "echo it is broken >&2; exit 1"), "it is broken")
	f(script(t, "exit 0"), "0 bytes")
	f(script(t, "echo nothing was encoded >&2"), "nothing was encoded")
	ctx, cancel := context.WithCancel(t.Context())
	began := filepath.Join(t.TempDir(), "began")
	hangs := script(t, "echo it is stuck >&2; echo >"+began+"; exec /bin/sleep 600")
	ended := make(chan error)
	go func() {
		_, err := NewDecoder(hangs).JPEG(ctx, nil)
		ended <- err
	}()
	proxytest.WaitFor(t, "the program runs", func() bool { _, err := os.Stat(began); return err == nil })
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "it is stuck") {
		t.Errorf("a program that hangs: %v", err)
	}
}

func TestRefusedColorsAreReset(t *testing.T) {
	d := NewDecoder(script(t, `case "$*" in *matrix_coefficients=2*) echo "$*";; *) exit 234;; esac`))
	for box, want := range map[string]string{"avcC": "h264_metadata", "hvcC": "hevc_metadata"} {
		if got, err := d.JPEG(t.Context(), []byte(box)); !strings.Contains(string(got), want) {
			t.Errorf("%s: %s, %v", box, got, err)
		}
	}
}
