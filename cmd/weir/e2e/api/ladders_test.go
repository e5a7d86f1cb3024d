//go:build e2e

package api

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"weir/cmd/weir/internal/node/api"
	"weir/proxy/monitor/stream"
	"weir/proxy/proxytest"
)

// members returns the paths of the renditions of a stream.
func (c *client) members(path string) (all string) {
	for _, r := range result[api.Stream](c, "getStream", path+"?allow_missing=true", "").Renditions {
		all += r.Path + " "
	}
	return all
}

func TestLaddersAreStoredAndApplied(t *testing.T) {
	t.Parallel()
	flags := []string{"-publish", "/live/", "-source-file", filepath.Join(t.TempDir(), "sources")}
	c := newClient(t, flags...)
	c.do(201, "putLadder", "live/a", `{"members":["/live/1","/live/2"]}`)
	c.do(200, "putLadder", "live/a", `{"members":["live/x,y","/live/2"]}`)
	c.do(201, "putLadder", "tv/*", `{"members":["/live/*_1","/live/*_2"]}`)
	for _, c := range []*client{c, newClient(t, flags...)} {
		if got, want := c.members("live/a")+c.members("tv/b"), "/live/x,y /live/2 /live/b_1 /live/b_2 "; got != want {
			t.Errorf("the members are %q, want %q", got, want)
		}
	}

	conflicting := newClient(t, append(flags, "-abr", "/live/2=/live/3,/live/4", "-abr", "/tv/*=/a/*,/b/*")...)
	got := fmt.Sprint(result[api.ListPage[stream.Ladder]](conflicting, "listLadders", "", "").Items)
	want := "[{/live/2 [/live/3 /live/4] false } " +
		"{/live/a [/live/x,y /live/2] true /live/2 is a ladder, and so cannot be a member} {/tv/* [/a/* /b/*] false }]"
	if got != want {
		t.Errorf("with -abr, the ladders are %s, want %s", got, want)
	}

	c.do(204, "deleteLadder", "live/a", "")
	c.do(404, "getLadder", "live/a", "")
	if got := c.members("live/a"); got != "" {
		t.Errorf("a deleted ladder has the members %q", got)
	}
}

func TestInvalidLaddersAreRejected(t *testing.T) {
	t.Parallel()
	c := newClient(t, "-abr", "/a=/b,/c", "-source", "/b=rtsp://"+proxytest.ClosedAddr(t)+"/b")
	for body, want := range map[string]string{
		`{}`:                              "2 to 9 members",
		`{"members":"/b,/c"}`:             "must be of type",
		`{"members":["/b","b/"]}`:         "/b is given twice",
		`{"members":["/b","/x"]}`:         "its own member",
		`{"members":["/b","/a"]}`:         "/a is a ladder",
		`{"members":["/b/*","/c/*"]}`:     "have a *",
		`{"members":["/b_{1,2}"]}`:        "path of one stream",
		`{"members":["rtsp://h/1","/b"]}`: "path of one stream",
	} {
		if got := c.do(400, "putLadder", "x", body); !strings.Contains(string(got), want) {
			t.Errorf("%s: %s, want %q", body, got, want)
		}
	}
	const valid = `{"members":["/y","/z"]}`
	c.do(400, "putLadder", "c", valid) // a member
	c.do(409, "putLadder", "a", valid)
	c.do(409, "putLadder", "b", valid) // a source
	c.do(409, "deleteLadder", "a", "")
	c.do(404, "deleteLadder", "x", "")
}

func TestLadderIsOneStream(t *testing.T) {
	t.Parallel()
	camera := "rtsp://" + proxytest.ClosedAddr(t)
	c := newClient(t, "-abr", "/door=/cam-hi,/cam-lo", "-origin.health-interval", "50ms",
		"-source", "/cam-hi="+camera+"/1#name=Entrance", "-source", "/cam-lo="+camera+"/2")
	get := func(path string) string {
		req, err := http.NewRequest(http.MethodGet, "http://"+c.node.Front.HTTPAddr().String()+path, nil)
		proxytest.Must(t, err)
		req.Header.Set("Accept", "text/html")
		res, err := http.DefaultClient.Do(req)
		proxytest.Must(t, err)
		defer res.Body.Close()
		return proxytest.ReadAll(t, res.Body)
	}
	for _, path := range []string{"/", "/?wall", "/playlist.m3u"} {
		if got := get(path); !strings.Contains(got, "Entrance") || strings.Contains(got, "cam-") {
			t.Errorf("%s should show the ladder under its first member's name, and no member:\n%s", path, got)
		}
	}
	get("/door/live.mp4")
	proxytest.WaitFor(t, "one alert, for the ladder", func() bool {
		paths := ""
		for _, a := range result[api.ListPage[api.Alert]](c, "listAlerts", "", "").Items {
			paths += a.Path
		}
		return paths == "/door"
	})
	if got := c.do(200, "listEvents", "", ""); !strings.Contains(string(got), `"ladder":"/door"`) {
		t.Errorf("no event names the ladder: %s", got)
	}
}
