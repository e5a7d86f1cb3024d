package rtmp

import (
	"cmp"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bluenviron/gortmplib/pkg/amf0"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/media"
)

// clientHello is a handshake whose C2 does not echo S1, as from Streamlabs.
var clientHello = "\x03" + strings.Repeat("\x01", 2*1536)

// readViewer returns the viewer of the first request in what a client sends after its handshake.
func readViewer(in []byte) (*proxy.Viewer, error) {
	d := &dialog{conn: newConn(script(clientHello+string(in)), serverChunkSize)}
	if err := cmp.Or(d.handshake(), d.readRequest()); err != nil {
		return nil, err
	}
	return d.viewer()
}

func connectTo(app, tcURL string) message {
	return call("connect", 1, object("app", app, "tcUrl", tcURL, "flashVer", "FMLE/3.0"))
}

func TestPlayerAnnouncesAudio(t *testing.T) {
	f := func(properties amf0.Object, want ...media.Codec) {
		t.Helper()
		in := encode(0, initialChunkSize, []message{call("connect", 1, properties), call("play", 2, nil, "cam")})
		d := &dialog{conn: newConn(script(clientHello+string(in)), serverChunkSize)}
		proxytest.Must(t, cmp.Or(d.handshake(), d.readRequest()))
		slices.Sort(want)
		if got := slices.Sorted(slices.Values(d.lacks)); !slices.Equal(got, want) {
			t.Errorf("%v lacks %v, want %v", properties, got, want)
		}
	}
	f(object("audioCodecs", 4071.0), media.Opus, media.AC3, media.EAC3)
	f(object("fourCcList", amf0.StrictArray{"hvc1", "av01"}), media.Opus, media.AC3, media.EAC3)
	f(object("audioFourCcInfoMap", object("Opus", 1.0)), media.AC3, media.EAC3)
	f(object("fourCcList", amf0.StrictArray{"*"}))
	f(object("fourCcList", amf0.StrictArray{"avc1", "hvc1", "av01", "mp4a", ".mp3", "Opus", "ac-3", "ec-3"})) // Weir
}

func TestRequestTargets(t *testing.T) {
	f := func(app, key, tcURL, want string) {
		t.Helper()
		v, err := readViewer(encode(0, initialChunkSize, []message{
			connectTo(app, tcURL), call("_checkbw", 2, nil), call("releaseStream", 3, nil, key),
			{Type: typeCommand, Body: []byte{0xff}}, call("createStream", 4, nil), call("publish", 5, nil, key),
		}))
		got := "refused"
		if !errors.Is(err, errBadName) {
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
		d := &dialog{conn: newConn(script(in), serverChunkSize)}
		if err := d.handshake(); !errors.Is(err, errProtocol) {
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
			s := NewServer(Config{WriteTimeout: time.Second})
			s.refuse(&dialog{conn: newConn(server, serverChunkSize)}, refusal)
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
		v, err := readViewer(b)
		if err == nil && !proxy.IsCleanPath(v.Path) {
			t.Errorf("the path is %q", v.Path)
		}
	})
}
