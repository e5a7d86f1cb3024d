//go:build e2e

package api

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weir/cmd/weir/internal/node/api"
	"weir/proxy/monitor/event"
	"weir/proxy/monitor/stream"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

func (c *client) waitForPush(id string, state stream.PushState) (p stream.Push) {
	c.t.Helper()
	proxytest.WaitFor(c.t, fmt.Sprintf("push %s is %s", id, state), func() bool {
		p = result[stream.Push](c, "getPush", id, "")
		return p.State == state
	})
	return p
}

// waitForPublishers returns the publishers of a node, once they have exactly the given paths.
func (c *client) waitForPublishers(paths ...string) (all []stream.Publisher) {
	c.t.Helper()
	proxytest.WaitFor(c.t, fmt.Sprint("the publishers are ", paths), func() bool {
		all = result[api.ListPage[stream.Publisher]](c, "listPublishers", "", "").Items
		return slices.EqualFunc(all, paths, func(p stream.Publisher, path string) bool { return p.Path == path })
	})
	return all
}

// newPlatform returns a node that accepts pushes below /in/, and the URL of that path.
func newPlatform(t *testing.T) (c *client, url string) {
	c = newClient(t, "-rtmp", "127.0.0.1:0", "-publish", "/in/")
	return c, "rtmp://" + c.node.Front.Addr("rtmp").String() + "/in/"
}

// The client fails the test if any response contains "s3cret".
func TestFailingPushIsVisibleAndCanBeCorrected(t *testing.T) {
	t.Parallel()
	platform, url := newPlatform(t)
	file := filepath.Join(t.TempDir(), "sources")
	flags := []string{"-origin", edgetest.Origin(t, origintest.Options{}).URL(), "-source-file", file}
	c := newClient(t, flags...)
	c.do(201, "putPush", "tube", `{"path":"/live/clock","url":"rtmp://`+proxytest.ClosedAddr(t)+`/s3cret/s3cret"}`)
	if p := c.waitForPush("tube", stream.PushFailed); !strings.Contains(p.LastError, "refused") || p.Failures == 0 {
		t.Errorf("the push is %+v", p)
	}
	if all := result[api.ListPage[api.Alert]](c, "listAlerts", "", "").Items; len(all) != 1 || all[0].Push != "tube" {
		t.Errorf("alerts: %+v", all)
	}
	for path, want := range map[string]string{
		"/metrics":     `weir_push_state{push="tube",state="failed",stream="/live/clock"} 1`,
		"/status.json": `"waits"`,
	} {
		text := proxytest.ReadAll(t, c.send("GET", path, "").Body)
		if !strings.Contains(text, want) || strings.Contains(text, "s3cret") {
			t.Errorf("%s lacks %s, or has the key", path, want)
		}
	}

	c.do(200, "patchPush", "tube", `{"url":"`+url+`a?key=s3cret"}`)
	c.waitForPush("tube", stream.PushSending)
	platform.waitForPublishers("/in/a")
	c.do(200, "patchPush", "tube", `{"paused":true}`)
	var types []event.Type
	for _, e := range result[api.ListPage[event.Event]](c, "listEvents", "", "").Items {
		if e.Push == "tube" {
			types = append(types, e.Type)
		}
	}
	if want := []event.Type{event.PushIdle, event.PushUp, event.PushIdle, event.PushDown}; !slices.Equal(types, want) {
		t.Errorf("events %v, want %v", types, want)
	}
	platform.waitForPublishers()

	restarted := newClient(t, flags...)
	restarted.waitForPush("tube", stream.PushPaused)
	restarted.do(200, "patchPush", "tube", `{"paused":false}`)
	platform.waitForPublishers("/in/a")
	restarted.do(204, "deletePush", "tube", "")
	platform.waitForPublishers()
}

func TestInvalidPushesAreRejected(t *testing.T) {
	t.Parallel()
	c := newClient(t, "-push", "/a=rtmp://127.0.0.1:1/live/s3cret#id=fixed,paused")
	for body, want := range map[string]string{
		`{"url":"rtmp://h/live/s3cret"}`:                       "expected the path",
		`{"path":"/b"}`:                                        "must begin with one of",
		`{"path":"/b","url":"rtmp://h/live/s3cret%"}`:          "not a URL",
		`{"path":"/b/*","url":"rtmp://h/live/s3cret"}`:         "needs a * in the URL",
		`{"path":"/b","url":"rtmp://h/a/s3cret","pause":true}`: "unknown field",
		`{"path":"/a","url":"rtmp://127.0.0.1:1/live/s3cret"}`: "push fixed has the same path and URL",
	} {
		if got := c.do(400, "putPush", "x", body); !strings.Contains(string(got), want) {
			t.Errorf("%s: %s, want %q", body, got, want)
		}
	}
	c.do(400, "putPush", "a b", `{"path":"/b","url":"rtmp://127.0.0.1:1/live/s3cret"}`)
	c.do(404, "patchPush", "x", `{}`)
	c.do(404, "deletePush", "x", "")
	c.do(409, "patchPush", "fixed", `{"paused":false}`)
	c.do(409, "deletePush", "fixed", "")
}

// A second push of the node stands in for the encoder.
func TestPushesFollowTheEncoderAndNotTheFallback(t *testing.T) {
	t.Parallel()
	platform, url := newPlatform(t)
	c := newClient(t, "-rtmp", "127.0.0.1:0", "-publish", "/live/#fallback=/slate",
		"-source", "/slate="+edgetest.Origin(t, origintest.Options{}).URL()+"/live/clock",
		"-push", "/live/a="+url+"event#id=event,published-only", "-push", "/live/*="+url+"all/*#id=all",
		"-push", "/live/a="+url+"always",
		"-abr", "/live/abr=/live/a,/live/b", "-push", "/live/abr="+url+"ladder#published-only")
	platform.waitForPublishers("/in/always")
	c.waitForPush("event", stream.PushWaiting)
	c.do(201, "putPush", "obs", `{"path":"/slate","url":"rtmp://`+c.node.Front.Addr("rtmp").String()+`/live/a"}`)
	platform.waitForPublishers("/in/all/a", "/in/always", "/in/event", "/in/ladder")
	proxytest.WaitFor(t, "a bit rate", func() bool { return c.waitForPush("all", stream.PushSending).Bitrate > 0 })
	c.do(204, "deletePush", "obs", "")
	platform.waitForPublishers("/in/always")
	c.waitForPush("all", stream.PushWaiting)
}

func TestOneEdgeSendsASharedPush(t *testing.T) {
	t.Parallel()
	platform, url := newPlatform(t)
	keys := filepath.Join(t.TempDir(), "keys")
	proxytest.Must(t, os.WriteFile(keys, []byte(strings.Repeat("5a", 32)), 0o600))
	flags := []string{
		"-cluster.listen", "127.0.0.1:0", "-cluster.key-file", keys,
		"-source", "/cams/door=" + edgetest.Origin(t, origintest.Options{}).URL() + "/live/clock",
	}
	a := newClient(t, append(flags, "-cluster.name", "a")...)
	b := newClient(t, append(flags, "-cluster.name", "b",
		"-cluster.join", result[api.Cluster](a, "getCluster", "", "").Nodes[0].Address)...)
	a.do(201, "putPush", "cams", `{"path":"/cams/*","url":"`+url+`*"}`)
	platform.waitForPublishers("/in/door")
	proxytest.WaitFor(t, "both edges name the same sender", func() bool {
		atB := result[api.ListPage[stream.Push]](b, "listPushes", "?path=/cams/door", "").Items
		return len(atB) == 1 && atB[0].Node == a.waitForPush("cams", stream.PushSending).Node
	})
	b.do(204, "deletePush", "cams", "")
	a.do(404, "getPush", "cams", "")
	platform.waitForPublishers()
}

func TestPushesAreBounded(t *testing.T) {
	t.Parallel()
	const limit = 200
	flags := []string{"-origin.health-interval", "0", "-push", "/cams/*=rtmp://127.0.0.1:1/live/*#id=all"}
	for i := range limit + 1 {
		flags = append(flags, "-source", fmt.Sprintf("/cams/%d=rtsp://127.0.0.1:1/a", i))
	}
	c := newClient(t, flags...)
	proxytest.WaitFor(t, "the wildcard to report its limit", func() bool {
		return strings.Contains(string(c.do(200, "listAlerts", "?limit=1000", "")), "more than 200 streams")
	})
	if n := len(result[stream.Push](c, "getPush", "all", "").Streams); n != limit {
		t.Errorf("the wildcard sends %d streams", n)
	}
	c = newClient(t)
	for i := range limit + 1 {
		body := fmt.Sprintf(`{"path":"/%d","url":"rtmp://127.0.0.1:1/a/b","paused":true}`, i)
		c.do(map[bool]int{true: 201, false: 400}[i < limit], "putPush", fmt.Sprint(i), body)
	}
}
