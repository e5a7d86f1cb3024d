package rtmp

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"weir/proxy/proxytest"
	"weir/splitter/internal/diagnose"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/live"
	"weir/splitter/internal/push"
)

var audioMetadata = message{Type: flv.Data, Body: flv.EncodeAMF("onMetaData", object("audiocodecid", 7.0))}

func TestPushNeedsAudioThatPlatformsAccept(t *testing.T) {
	f := func(audio, want string) {
		t.Helper()
		carried := proxytest.ParseSDP(t, proxytest.SDPHead+proxytest.SDPH264+audio).Media
		err := checkAudio(diagnose.TrackSelection{Carried: carried})
		if !strings.HasPrefix(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want %s", audio, err, want)
		}
	}
	f("", "the push has no audio")
	f("m=audio 0 RTP/AVP 8\r\n", "the audio is PCMA")
	f("m=audio 0 RTP/AVP 14\r\n", "<nil>")
	f("m=audio 0 RTP/AVP 97\r\na=rtpmap:97 MPEG4-GENERIC/48000\r\na=fmtp:97 sizelength=13;config=1190\r\n", "<nil>")
}

func TestPushFollowsAReconnectRequest(t *testing.T) {
	e := newEdge(t)
	encoder := e.dial("live")
	proxytest.Must(t, encoder.send(1, call("publish", 0, nil, "a"), audioMetadata))
	proxytest.Go(t, func(ctx context.Context) {
		for ctx.Err() == nil {
			encoder.sendAudio(frameDuration, "a")
		}
	})
	proxytest.WaitFor(t, "the encoder publishes", func() bool { return e.cfg.Publishers.HasPublisher("/live/a") })
	f, err := e.cfg.Feeds.Open(t.Context(), live.StreamKey{Path: "/live/a"})
	proxytest.Must(t, err)

	requests, next := make(chan string, 3), map[string]string{"first": "/second", "second": "//localhost/third"}
	server := listen(t, func(d *dialog) {
		if d.readRequest() != nil || d.confirmPublish() != nil {
			return
		}
		select {
		case requests <- d.app + "/" + d.request.key:
			d.send(0, call("onStatus", 0, nil, object("code", codeReconnect, "tcUrl", next[d.app]))) //nolint:errcheck
		default:
		}
		discard(d.Conn)
	})
	u, err := url.Parse(server + "/first/key")
	proxytest.Must(t, err)
	target, err := ParsePush(u, "")
	proxytest.Must(t, err)
	p := push.New(push.Config{Log: e.cfg.Log}, "/live/a", target)
	proxytest.Go(t, func(ctx context.Context) { target.Send(ctx, f, p) }) //nolint:errcheck // it ends with the test
	proxytest.WaitFor(t, "three connections", func() bool { return len(requests) == 3 })
	if got := <-requests + " " + <-requests + " " + <-requests; got != "first/key second/key first/key" {
		t.Errorf("published %s", got)
	}
	warnings := fmt.Sprint(e.logs.FilterMessage("push failed or incomplete").All())
	if !strings.Contains(warnings, "rtmp://localhost") || !strings.Contains(warnings, "the audio is PCMA") {
		t.Errorf("warned of %s", warnings)
	}
}
