//go:build e2e

package features

import (
	"context"
	"encoding/json"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// A stream is a kind of stream at one edge.
type stream struct {
	kind
	host, remote string
	token        string // lets a viewer play this stream only
}

// url returns the HTTP URL of the stream's path with a suffix.
func (s stream) url(suffix string) string {
	return "http://" + s.host + harness.HTTPPort + s.path() + suffix + "?token=" + s.token
}

func (s stream) admin(t *testing.T) harness.AdminClient {
	return harness.AdminClient{T: t, Host: s.host}
}

// mediaTypes returns the types of the stream's tracks.
func (s stream) mediaTypes() []string {
	if s.isAudioOnly {
		return []string{"audio"}
	}
	return []string{"video", "audio"}
}

// play checks that ffmpeg decodes frames of each media type from url.
func (s stream) play(t *testing.T, url string, options ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
	defer cancel()
	args := append(options, "-nostdin", "-v", "error", "-analyzeduration", "500k", "-threads", "1", "-i", url)
	for _, mediaType := range s.mediaTypes() {
		specifier := mediaType[:1]
		args = append(args, "-map", "0:"+specifier+":0", "-frames:"+specifier, "3", "-f", "framecrc", "-")
	}
	out, err := exec.CommandContext(ctx, "ffmpeg", args...).CombinedOutput()
	if err != nil || strings.Count(string(out), "\n0,") != 3*len(s.mediaTypes()) {
		t.Errorf("ffmpeg -i %s: %v\n%s", url, err, harness.Tail(string(out)))
	}
}

// awaitPast waits until the newest recorded range is that many seconds long, and returns its start in Unix seconds.
func (s stream) awaitPast(t *testing.T, seconds float64) (start float64) {
	proxytest.WaitFor(t, "a recording", func() bool {
		res := open(t, s.url("/timeshift.json"))
		defer res.Body.Close()
		var window struct {
			Ranges []struct{ Start, End float64 }
		}
		if json.NewDecoder(res.Body).Decode(&window) != nil || len(window.Ranges) == 0 {
			return false
		}
		last := window.Ranges[len(window.Ranges)-1]
		start = last.Start
		return last.End-start >= seconds
	})
	return start
}

var client = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 2 * proxytest.Timeout}

func open(t *testing.T, url string) *http.Response {
	t.Helper()
	res, err := client.Get(url)
	proxytest.Must(t, err)
	return res
}

func statusOf(t *testing.T, url string) int {
	t.Helper()
	res := open(t, url)
	res.Body.Close()
	return res.StatusCode
}

// want returns the body at url, which must have the given status and contain text.
func want(t *testing.T, url string, status int, text string) string {
	t.Helper()
	res := open(t, url)
	defer res.Body.Close()
	body := proxytest.ReadAll(t, res.Body)
	if res.StatusCode != status || !strings.Contains(body, text) {
		t.Fatalf("GET %s: %d %.400q, want %d with %q", url, res.StatusCode, body, status, text)
	}
	return body
}
