package splitter_test

import (
	"fmt"
	"strings"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
	"weir/splitter"
)

// Each distinct query is a stream of its own with one pull, up to eight per path. Ignored parameters, such as tokens,
// do not count.
func TestQuerySelectsStream(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	o := edgeOptions()
	o.Ignore = "token"
	e := startEdge(t, o, newBalancer(t, origin.URL()))
	describeAndSetUp := func(query string) int {
		c := dialRaw(t, e)
		if code := c.roundTrip("DESCRIBE", e.url+clockPath+query).Code; code != 200 {
			return code
		}
		return c.roundTrip("SETUP", e.url+clockPath+"/trackID=0", overTCP).Code // like Content-Base, without the query
	}
	for _, query := range []string{
		"?channel=1", "?channel=2&token=a", "?token=b&channel=2", "?channel=2", "?token=c", "",
	} {
		if code := describeAndSetUp(query); code != 200 {
			t.Errorf("query %q: status %d", query, code)
		}
	}
	if n := origin.Counts().Requests["DESCRIBE"]; n != 3 {
		t.Errorf("%d DESCRIBEs at the origin for two channels and no query, want 3", n)
	}
	var got []string
	for _, f := range e.Status().(splitter.Status).Feeds {
		got = append(got, fmt.Sprintf("%s %s %d", f.Path, f.Query, f.Watching))
	}
	if want := "/live/clock  2,/live/clock channel=1 1,/live/clock channel=2 3"; strings.Join(got, ",") != want {
		t.Errorf("feeds %q, want %q", got, want)
	}
	for n := 3; n <= 8; n++ {
		if code := describeAndSetUp(fmt.Sprint("?channel=", n)); code != 200 {
			t.Errorf("channel %d: status %d", n, code)
		}
	}
	if code := describeAndSetUp("?channel=9"); code != 453 {
		t.Errorf("the ninth query of one path: status %d, want 453", code)
	}
}

// A viewer can switch through more channels than the query limit, because feeds that only linger are ended.
func TestLingeringFeedsDoNotCountTowardQueryLimit(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	for n := range 12 {
		c, url := dialRaw(t, e), fmt.Sprint(e.url, clockPath, "?channel=", n)
		c.roundTrip("DESCRIBE", url)
		res := c.roundTrip("SETUP", e.url+clockPath+"/trackID=0", overTCP)
		if res.Code != 200 {
			t.Fatalf("channel %d: status %d", n, res.Code)
		}
		c.roundTrip("TEARDOWN", e.url+clockPath, sessionHeader(res))
		proxytest.WaitFor(t, "the viewer has left", func() bool { return e.Status().(splitter.Status).Viewers == 0 })
	}
}

// An edge passes the query to its peer. If the peer distinguishes streams only by path, the edge pulls from the origin.
func TestQueryIsPassedToPeer(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	a := startPeer(t, edgeOptions(), newBalancer(t, origin.URL()), proxy.Alone)
	o := edgeOptions()
	b := startEdge(t, o, &peerUpstream{
		Upstream: newBalancer(t, origin.URL()), addr: strings.TrimPrefix(a.url, "rtsp://"),
	})
	c := dialRaw(t, b)
	if code := c.roundTrip("DESCRIBE", b.url+clockPath+"?channel=2").Code; code != 200 {
		t.Fatalf("status %d, want 200", code)
	}
	for name, e := range map[string]*edge{"a": a, "b": b} {
		fs := e.Status().(splitter.Status).Feeds
		if len(fs) != 1 || fs[0].Query != "channel=2" {
			t.Errorf("edge %s has the feeds %+v, want one with the query", name, fs)
		}
	}
	o.Ignore = "*"
	old := startPeer(t, o, newBalancer(t, origin.URL()), proxy.Alone)
	d := startEdge(t, edgeOptions(), &peerUpstream{
		Upstream: newBalancer(t, origin.URL()), addr: strings.TrimPrefix(old.url, "rtsp://"),
	})
	if code := dialRaw(t, d).roundTrip("DESCRIBE", d.url+clockPath+"?channel=3").Code; code != 200 {
		t.Fatalf("status %d, want 200", code)
	}
	if got := d.feedStatus(clockPath).Origin; got == "edge a" {
		t.Error("the feed is pulled from a peer that ignores its query")
	}
}
