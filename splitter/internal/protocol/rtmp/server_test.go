package rtmp

import (
	"errors"
	"net"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
)

// clientHello is a handshake whose C2 does not echo S1, as from Streamlabs.
var clientHello = "\x03" + strings.Repeat("\x01", 2*1536)

func request(messages ...message) string {
	return clientHello + string(encode(0, initialChunkSize, messages))
}

func connectTo(app, tcURL string) message {
	return call("connect", 1, object("app", app, "tcUrl", tcURL, "flashVer", "FMLE/3.0"))
}

func TestRequestTargets(t *testing.T) {
	f := func(app, key, tcURL, want string) {
		t.Helper()
		in := request(connectTo(app, tcURL), call("_checkbw", 2, nil), call("releaseStream", 3, nil, key),
			message{Type: typeCommand, Body: []byte{0xff}}, call("createStream", 4, nil), call("publish", 5, nil, key))
		v, err := readRequest(newConn(script(in), serverChunkSize), proxy.Viewer{})
		got := "refused"
		if !errors.Is(err, errProtocol) {
			proxytest.Must(t, err)
			got = strings.TrimSpace(v.Path + " " + v.Query + " " + v.Authorization)
		}
		if got != want {
			t.Errorf("%q and %q: got %q, want %q", app, key, got, want)
		}
	}
	f("live", "cam", "rtmp://edge/live", "/live/cam")
	f("live/cam", "", "", "/live/cam")
	f("live/", "/a/cam%201", "", "/live/a/cam 1")
	f("live", "cam?token=a/b", "", "/live/cam token=a/b")
	f("live?token=a", "cam?backup=1", "", "/live/cam token=a&backup=1")
	f("live?token=a", "cam?token=a", "rtmp://edge/live?token=a", "/live/cam token=a")
	f("live", "cam", "rtmp://edge/live?token=a", "/live/cam token=a")
	f("live", "cam?user=anna&pass=s%26&backup=1", "", "/live/cam backup=1 "+proxytest.BasicAuth("anna", "s&"))
	f("live", "cam?title=take #2", "", "/live/cam title=take%20%232")
	f("live", "cam?a=b\r\nVia: c", "", "refused")
	f("live", "../secret", "", "refused")
	f("live/..", "secret", "", "refused")
	f("live", "%2e%2e/secret", "", "refused")
	f("live", "cam?"+strings.Repeat("x", maxURL), "", "refused")
}

func TestOtherProtocolsAreRefusedAtTheFirstByte(t *testing.T) {
	for _, in := range []string{"G", "\x06", "\x16"} { // HTTP, RTMPE, TLS
		if _, err := readRequest(newConn(script(in), serverChunkSize), proxy.Viewer{}); !errors.Is(err, errProtocol) {
			t.Errorf("%q: %v", in, err)
		}
	}
}

func TestRefusedClientMayWriteUntilTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		refusal, began := playRefusal(&proxy.Refusal{Reason: proxy.NotFound}), time.Now()
		go func() {
			defer server.Close()
			NewServer(Config{WriteTimeout: time.Second}).refuse(server, refusal)
		}()
		c := newConn(client, initialChunkSize)
		r, err := c.readCommand()
		proxytest.Must(t, errors.Join(err, c.send(0, event(eventSetBufferLength, streamID, 3000))))
		_, err = c.read()
		if r.field(1, "code") != "NetStream.Play.StreamNotFound" || time.Since(began) != time.Second {
			t.Errorf("got %v, and %v after %v", r, err, time.Since(began))
		}
	})
}

func FuzzRequest(f *testing.F) {
	f.Add(encode(0, initialChunkSize, []message{
		connectTo("live", ""), call("createStream", 2, nil), call("play", 0, nil, "cam?user=a&pass=b"),
	}))
	f.Fuzz(func(t *testing.T, b []byte) {
		v, err := readRequest(newConn(script(clientHello+string(b)), serverChunkSize), proxy.Viewer{})
		if err == nil && !proxy.IsCleanPath(v.Path) {
			t.Errorf("the path is %q", v.Path)
		}
	})
}

func TestSplitURL(t *testing.T) {
	f := func(raw, wantApp, wantKey string) {
		t.Helper()
		u, err := url.Parse(raw)
		proxytest.Must(t, err)
		if app, key := splitURL(u); app != wantApp || key != wantKey {
			t.Errorf("%s: got %q and %q", raw, app, key)
		}
	}
	f("rtmp://h/live/a/b?x=1", "live", "a/b?x=1")
	f("rtmp://h/live%2Finstance/key", "live/instance", "key")
	f("rtmp://h/cam", "cam", "")
	f("rtmp://anna:s%26@h/live/cam", "live", "cam?pass=s%26&user=anna")
}

func TestClientTakesResultsWithTransactionZero(t *testing.T) {
	c := &client{conn: newConn(script(string(encode(0, initialChunkSize, []message{
		call("_result", 0, nil, object("code", "NetConnection.Connect.Success")), call("onBWDone", 0, nil, 8192.0),
		call("_error", 0, nil, object("level", "error", "code", "NetConnection.Call.Failed")),
		call("_result", 0, nil, 5.0),
	}))), clientChunkSize)}
	if err := c.createStream("live", ""); err != nil || c.stream != 5 {
		t.Errorf("stream %d: %v", c.stream, err)
	}
}

func TestServerErrorsHideTheStreamKey(t *testing.T) {
	c := &client{key: "abcd-efgh?token=s3cret"}
	f := func(level, code string, want proxy.Reason) {
		t.Helper()
		err := c.checkStatus(parseCommand(status(level, code, "abcd-efgh with s3cret").Body))
		e, ok := errors.AsType[*live.SourceError](err)
		if !ok || e.Reason != want || strings.Contains(e.Error(), "abcd") || strings.Contains(e.Error(), "s3cret") {
			t.Errorf("%s: got %v, want %s", code, err, want)
		}
	}
	f("error", "NetStream.Play.StreamNotFound", proxy.NotFound)
	f("error", "NetConnection.Connect.Rejected", proxy.OriginRefused)
	f("error", "NetStream.Publish.BadName", proxy.OriginBad)
	f("status", "NetStream.Play.UnpublishNotify", proxy.OriginDown)
}
