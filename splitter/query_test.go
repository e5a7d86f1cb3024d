package splitter_test

import (
	"fmt"
	"strings"
	"testing"

	"weir/proxy"
	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/splitter"
)

// TestQueriesAreStreams: what a viewer asks for behind the "?" reaches the origin, and is pulled once for
// all who ask for the same. Tokens make no difference.
func TestQuerySelectsStream(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	o := edgeOptions()
	o.Ignore = "token"
	e := startEdge(t, o, newBalancer(t, origin.URL()))
	ask := func(query string) int {
		c := dialRaw(t, e)
		if code := c.roundTrip("DESCRIBE", e.url+clockPath+query).Code; code != 200 {
			return code
		}
		return c.roundTrip("SETUP", e.url+clockPath+"/trackID=0", overTCP).Code // as Content-Base has it
	}
	for _, query := range []string{"?channel=1", "?channel=2&token=a", "?token=b&channel=2", "?channel=2", "?token=c", ""} {
		if code := ask(query); code != 200 {
			t.Errorf("%q is answered %d", query, code)
		}
	}
	if n := origin.Counts().Requests["DESCRIBE"]; n != 3 {
		t.Errorf("the origin was asked %d times for two channels and one stream without", n)
	}
	var got []string
	for _, f := range e.Status().(splitter.Status).Feeds {
		got = append(got, fmt.Sprintf("%s %s %d", f.Path, f.Query, f.Watching))
	}
	if want := "/live/clock  2,/live/clock channel=1 1,/live/clock channel=2 3"; strings.Join(got, ",") != want {
		t.Errorf("feeds %q, want %q", got, want)
	}
	for n := 3; n <= 8; n++ {
		if code := ask(fmt.Sprint("?channel=", n)); code != 200 {
			t.Errorf("channel %d is answered %d", n, code)
		}
	}
	if code := ask("?channel=9"); code != 453 {
		t.Errorf("the ninth query of one path is answered %d", code)
	}
}

// TestZapping: a viewer who goes from channel to channel is not held up by those that only linger.
func TestLingeringFeedsDoNotCountTowardQueryLimit(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	for n := range 12 {
		c, url := dialRaw(t, e), fmt.Sprint(e.url, clockPath, "?channel=", n)
		c.roundTrip("DESCRIBE", url)
		res := c.roundTrip("SETUP", e.url+clockPath+"/trackID=0", overTCP)
		if res.Code != 200 {
			t.Fatalf("channel %d is answered %d", n, res.Code)
		}
		c.roundTrip("TEARDOWN", e.url+clockPath, sessionHeader(res))
		proxytest.WaitFor(t, "nobody watches", func() bool { return e.Status().(splitter.Status).Viewers == 0 })
	}
}

// TestQueryOfAnEdge: an edge that pulls from another gets the stream of the query that it asked for, and
// goes to the origin if that edge tells streams apart by their path only.
func TestQueryIsPassedToPeer(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	a := startPeer(t, edgeOptions(), newBalancer(t, origin.URL()), proxy.Alone)
	o := edgeOptions()
	b := startEdge(t, o, &peerUpstream{Upstream: newBalancer(t, origin.URL()), addr: strings.TrimPrefix(a.url, "rtsp://")})
	c := dialRaw(t, b)
	if code := c.roundTrip("DESCRIBE", b.url+clockPath+"?channel=2").Code; code != 200 {
		t.Fatalf("answered %d", code)
	}
	for name, e := range map[string]*edge{"a": a, "b": b} {
		fs := e.Status().(splitter.Status).Feeds
		if len(fs) != 1 || fs[0].Query != "channel=2" {
			t.Errorf("edge %s has %+v", name, fs)
		}
	}
	o.Ignore = "*" // as an older edge, which knows of no queries
	old := startPeer(t, o, newBalancer(t, origin.URL()), proxy.Alone)
	d := startEdge(t, edgeOptions(), &peerUpstream{Upstream: newBalancer(t, origin.URL()), addr: strings.TrimPrefix(old.url, "rtsp://")})
	if code := dialRaw(t, d).roundTrip("DESCRIBE", d.url+clockPath+"?channel=3").Code; code != 200 {
		t.Fatalf("answered %d", code)
	}
	if got := d.feedStatus(clockPath).Origin; got == "edge a" {
		t.Error("it takes what an edge has that does not know its query")
	}
}
