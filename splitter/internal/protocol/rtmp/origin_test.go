package rtmp

import (
	"errors"
	"net/url"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

func TestOriginGetsTheViewersStreamName(t *testing.T) {
	f := func(path, query, want string) {
		t.Helper()
		e := originEndpoint(&proxy.Link{URL: &url.URL{Path: path, RawQuery: query}})
		if got := e.app + " " + e.key; got != want {
			t.Errorf("%s: got %q, want %q", path, got, want)
		}
	}
	f("/live/a/café 1%", "k=%20", "live a/café 1%?k=%20")
	f("/live/a?b", "", "live a%3Fb")
	f("/cam", "", "cam ")
}

func TestAnswersOfOriginsWithoutTheStream(t *testing.T) {
	f := func(want string, serve func(*dialog)) {
		t.Helper()
		link := livetest.Dial(t, t.Context(), listen(t, serve)+"/live/a?k=1")
		hasResponded := false
		_, err := Open(t.Context(), link, live.OpenSourceOptions{
			Timeout: proxytest.Timeout, OnFound: func() { t.Error("the stream was found") },
			OnHandshake: func() { hasResponded = true },
		})
		if !hasResponded {
			t.Error("the handshake was not reported")
		}
		e, ok := errors.AsType[*live.SourceError](err)
		if !ok || !e.IsStreamOnly {
			t.Fatalf("%v counts against the origin, want %s", err, want)
		}
		got := string(e.Reason)
		if e.Location != nil {
			got = e.Location.String()
		}
		if got != want {
			t.Errorf("got %s (%v), want %s", got, err, want)
		}
	}
	for _, await := range []func(*dialog){
		func(d *dialog) { d.readCommand() }, //nolint:errcheck // the client reports it
		func(d *dialog) { d.readRequest() }, //nolint:errcheck // likewise
	} {
		f(string(proxy.NotFound), await)
		f("//other:1936/app/a?k=1", func(d *dialog) {
			await(d)
			reject(d, "ex", object("code", 302.0, "redirect", "rtmp://other:1936/app"))
			d.readCommand() //nolint:errcheck // until the client leaves
		})
	}
}

func TestFileAtOriginIsRefused(t *testing.T) {
	f := func(want error, event byte, duration float64) {
		t.Helper()
		r := mediaReader{pending: []message{
			{Type: typeUserControl, Body: []byte{0, event, 0, 0, 0, 1}},
			{Type: flv.Data, Body: flv.EncodeAMF("onMetaData", object("duration", duration))},
		}}
		if err := r.awaitStream(); !errors.Is(err, want) {
			t.Errorf("event %d and a duration of %v s: %v, want %v", event, duration, err, want)
		}
	}
	f(errFile, eventStreamRecorded, 3)
	f(nil, eventStreamRecorded, 0)
	f(nil, eventStreamBegin, 3)
}
