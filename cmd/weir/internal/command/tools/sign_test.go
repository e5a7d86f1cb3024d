//go:build e2e

package tools

import (
	"bytes"
	"encoding/base64"
	"errors"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/cli"
	"weir/proxy/format/pathtoken"
	"weir/proxy/proxytest"
)

// runSign runs weir sign with a file of two keys, and returns its output.
func runSign(t testing.TB, args ...string) (string, error) {
	t.Helper()
	name := filepath.Join(t.TempDir(), "keys")
	keys := "k1 " + strings.Repeat("x", 32) + "\nk2 " + strings.Repeat("y", 32) + "\n"
	proxytest.Must(t, os.WriteFile(name, []byte(keys), 0o600))
	var out bytes.Buffer
	err := SignCommand(t.Context(), cli.CommandInvocation{
		Args: append([]string{"-keys", name}, args...), Stdout: &out, Stderr: io.Discard,
	})
	return strings.TrimSuffix(out.String(), "\n"), err
}

// tokenClaims returns the lines of a token's payload.
func tokenClaims(t testing.TB, token string) []string {
	t.Helper()
	payload, _, _ := strings.Cut(token, ".")
	text, err := base64.RawURLEncoding.DecodeString(payload)
	proxytest.Must(t, err)
	return strings.Split(string(text), "\n")
}

func TestSignCommand(t *testing.T) {
	f := func(args, key, path, from, class, max, subject string, length time.Duration) {
		t.Helper()
		start := time.Now()
		token, err := runSign(t, strings.Split(args, " ")...)
		if err != nil {
			t.Fatalf("%s: %v", args, err)
		}
		c := tokenClaims(t, token)
		got, want := strings.Join([]string{c[1], c[3], c[4], c[5], c[6], c[7]}, "|"),
			strings.Join([]string{key, path, from, class, max, subject}, "|")
		if got != want {
			t.Errorf("%s: claims %s, want %s", args, got, want)
		}
		until, err := strconv.ParseInt(c[2], 10, 64)
		if at := start.Add(length).Unix(); err != nil || until < at || until > time.Now().Add(length).Unix() {
			t.Errorf("%s: until %d, want %d: %v", args, until, at, err)
		}
	}
	f("-path /vod/movie", "k1", "/vod/movie", "", "", "0", "", 6*time.Hour)
	f("-path / -for 90s -key k2", "k2", "/", "", "", "0", "", 90*time.Second)
	f("-path /cam -addr 10.1.2.3/8 -class gold -max 2 -subject bob", "k1", "/cam", "10.0.0.0/8", "gold", "2",
		"bob", 6*time.Hour)
	f("-path /cam -addr 2001:db8::1", "k1", "/cam", "2001:db8::1/128", "", "0", "", 6*time.Hour)
}

func TestSignCommandURL(t *testing.T) {
	f := func(path, in, want string) {
		t.Helper()
		got, err := runSign(t, "-path", path, "-url", in)
		u, parseErr := url.Parse(got)
		if err != nil || parseErr != nil {
			t.Fatalf("%s: %v %v", in, err, parseErr)
		}
		token := u.Query().Get("token")
		if got != strings.Replace(want, "TOKEN", token, 1) || tokenClaims(t, token)[3] != path {
			t.Errorf("%s: %s, want %s", in, got, want)
		}
	}
	f("/vod/movie", "http://edge:8080/vod/movie/master.m3u8", "http://edge:8080/vod/movie/master.m3u8?token=TOKEN")
	f("/vod/movie", "http://edge:8080/vod/movie", "http://edge:8080/vod/movie?token=TOKEN")
	f("/vod", "http://edge/vod/x?b=2&a=%2F#t=5", "http://edge/vod/x?b=2&a=%2F&token=TOKEN#t=5")
	f("/my movie", "http://edge/my%20movie/x", "http://edge/my%20movie/x?token=TOKEN")
	f("/100% Wolf", "http://edge/100%25%20Wolf/x", "http://edge/100%25%20Wolf/x?token=TOKEN")
	f("/a%20b", "http://edge/a%2520b/x", "http://edge/a%2520b/x?token=TOKEN")
	f("/cam", "rtsp://edge:8554/cam", "rtsp://edge:8554/cam?token=TOKEN")
	f("/cam", "http://edge/cam.m3u8", "http://edge/cam.m3u8?token=TOKEN")
	f("/dash/cam", "http://edge/dash/cam.mpd", "http://edge/dash/cam.mpd?token=TOKEN")
	f("/cam", "http://edge/cam.flv", "http://edge/cam.flv?token=TOKEN")
	f("/tv", "http://edge/playlist.m3u", "http://edge/playlist.m3u?token=TOKEN")
	f("/", "/cam", "/cam?token=TOKEN")
}

func TestSignCommandInPath(t *testing.T) {
	got, err := runSign(t, "-path", "/a b", "-in-path", "-prefix", "/tv", "-url", "https://edge/tv/a%20b/x.m3u8?q=1")
	token, rest := pathtoken.Cut(strings.TrimPrefix(got, "https://edge/tv"))
	if err != nil || rest != "/a%20b/x.m3u8?q=1" || tokenClaims(t, token)[3] != "/a b" {
		t.Errorf("%s: %v", got, err)
	}
}

func TestSignCommandErrors(t *testing.T) {
	f := func(want string, usage bool, args ...string) {
		t.Helper()
		got, err := runSign(t, args...)
		if err == nil || !strings.Contains(err.Error(), want) || errors.Is(err, cli.ErrUsage) != usage || got != "" {
			t.Errorf("%q: %q %v, want %s (usage error: %v)", args, got, err, want, usage)
		}
	}
	f("-keys is required", true, "-path", "/a", "-keys", "")
	f("-path is required: the path to grant, with everything below it, such as /vod/movie", true)
	f("such as /vod/a b", true, "-url", "http://edge/vod/a%20b/x.m3u8")
	f("no such file or directory: a key is a line", false, "-path", "/a", "-keys", filepath.Join(t.TempDir(), "none"))
	f(`unknown key ID "k9"; the file has k1, k2`, false, "-path", "/a", "-key", "k9")
	f(`path "/a/": write it as "/a"`, false, "-path", "/a/")
	f("invalid path", false, "-path", "/a/../b")
	f("-in-path needs -url", true, "-path", "/a", "-in-path")
	f("-in-path is for HTTP", true, "-path", "/a", "-in-path", "-url", "rtsp://edge/a")
	f("-in-path is for viewers", true, "-path", "/a", "-in-path", "-publish", "-url", "http://edge/a")
	f("already has a token", true, "-path", "/", "-in-path", "-url", "http://edge/token=x/a")
	f("must be at least 1s", true, "-path", "/a", "-for", "-2h")
	f("neither an address nor a prefix", true, "-path", "/a", "-addr", "10.0.0")
	f("viewer limit", false, "-path", "/a", "-max", "-1")
	f("is not below -path /a", true, "-path", "/a", "-url", "http://edge/ab/x")
	f("is not below -path /a", true, "-path", "/a", "-url", "http://edge/")
	f("is not below -path /a", true, "-path", "/a", "-url", "http://edge/a.txt")
	f("is not below -path /a", true, "-path", "/a", "-url", "rtsp://edge/a.flv")
	f("is not below -path /a%20b", true, "-path", "/a%20b", "-url", "http://edge/a%20b/x")
	f("edges reject it", false, "-path", "/a", "-url", "http://edge/a/../b")
	f("has no path", true, "-path", "/a", "-url", "edge:8080/a")
	f("has no path", true, "-path", "/a", "-url", "http://edge")
	f("already has a token", true, "-path", "/a", "-url", "http://edge/a?x=1&token=y")
	f("pass the URL with -url", true, "-path", "/a", "http://edge/a")
	f("not-a-flag", true, "-not-a-flag")
}
