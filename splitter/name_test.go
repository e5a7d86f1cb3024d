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
func TestQueriesAreStreams(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	o := edgeOptions()
	o.Ignore = "token"
	e := newEdge(t, o, balancer(t, origin.URL()))
	ask := func(query string) int {
		c := talk(t, e)
		if code := c.ask("DESCRIBE", e.url+clock+query).Code; code != 200 {
			return code
		}
		return c.ask("SETUP", e.url+clock+"/trackID=0", overTCP).Code // as Content-Base has it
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
func TestZapping(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := newEdge(t, edgeOptions(), balancer(t, origin.URL()))
	for n := range 12 {
		c, url := talk(t, e), fmt.Sprint(e.url, clock, "?channel=", n)
		c.ask("DESCRIBE", url)
		res := c.ask("SETUP", e.url+clock+"/trackID=0", overTCP)
		if res.Code != 200 {
			t.Fatalf("channel %d is answered %d", n, res.Code)
		}
		c.ask("TEARDOWN", e.url+clock, sessionID(res))
		proxytest.WaitFor(t, "nobody watches", func() bool { return e.Status().(splitter.Status).Viewers == 0 })
	}
}

// TestQueryOfAnEdge: an edge that pulls from another gets the stream of the query that it asked for, and
// goes to the origin if that edge tells streams apart by their path only.
func TestQueryOfAnEdge(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	a := newPeer(t, edgeOptions(), balancer(t, origin.URL()), proxy.Alone)
	o := edgeOptions()
	b := newEdge(t, o, &via{Upstream: balancer(t, origin.URL()), to: strings.TrimPrefix(a.url, "rtsp://")})
	c := talk(t, b)
	if code := c.ask("DESCRIBE", b.url+clock+"?channel=2").Code; code != 200 {
		t.Fatalf("answered %d", code)
	}
	for who, e := range map[string]*edge{"a": a, "b": b} {
		fs := e.Status().(splitter.Status).Feeds
		if len(fs) != 1 || fs[0].Query != "channel=2" {
			t.Errorf("edge %s has %+v", who, fs)
		}
	}
	o.Ignore = "*" // as an older edge, which knows of no queries
	old := newPeer(t, o, balancer(t, origin.URL()), proxy.Alone)
	d := newEdge(t, edgeOptions(), &via{Upstream: balancer(t, origin.URL()), to: strings.TrimPrefix(old.url, "rtsp://")})
	if code := talk(t, d).ask("DESCRIBE", d.url+clock+"?channel=3").Code; code != 200 {
		t.Fatalf("answered %d", code)
	}
	if got := d.feed(clock).Origin; got == "edge a" {
		t.Error("it takes what an edge has that does not know its query")
	}
}
