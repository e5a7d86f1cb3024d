package rtmp

import (
	"context"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/bluenviron/gortmplib/pkg/amf0"
	"go.uber.org/zap"

	"weir/proxy/proxytest"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/ffmpeg"
	"weir/splitter/internal/output/push"
)

var audioMetadata = message{Type: flv.Data, Body: flv.EncodeAMF("onMetaData", object("audiocodecid", 7.0))}

func TestServerTakesDeclaredAudio(t *testing.T) {
	f := func(want bool, args ...any) {
		t.Helper()
		c := client{greeting: parseCommand(call("_result", 1, args...).Body)}
		if c.takes(media.Opus) != want {
			t.Errorf("%v: want %v", args, want)
		}
	}
	f(true, greeting...)
	f(false, greeting[0], object("description", "Connection succeeded."))
	f(true, object("fourCcList", amf0.StrictArray{object(), "Opus"}))
	f(false, object("fourCcList", amf0.StrictArray{"hvc1"}))
	f(true, nil, object("audioFourCcInfoMap", object("*", 4.0)))
	f(false, object("audioFourCcInfoMap", object("Opus", 2.0)))
}

func TestPushWarnsOfWhatPlatformsRefuse(t *testing.T) {
	target, isToWeir := &pushTarget{url: &url.URL{}}, false
	f := func(video, audio media.Codec, unconverted error, gop uint32, want string) {
		t.Helper()
		packager, err := flv.NewPackager([]media.Track{media.VideoTrack(video), media.AudioTrack(audio, 8000, 1)})
		proxytest.Must(t, err)
		o := &outgoing{Packager: packager, push: push.New(push.Config{Log: zap.NewNop()}, "/a", target)}
		o.takesAnyVideo = isToWeir
		o.checkCodecs("", unconverted, target.addsSilence)
		for ms := uint32(0); ms < 10_000; ms += 40 {
			tag := flv.Tag{Type: flv.Video, Time: ms + ms/7000*60_000, Body: []byte{0x27}} // with an outage
			if ms%gop == 0 {
				tag.Body[0] = 0x17
			}
			o.checkGOP(tag)
		}
		if got := o.push.Status().LastError; !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("got %q, want %s", got, want)
		}
	}
	f(media.H264, media.MPEGAudio, nil, 4000, "^$")
	f(media.H264, "", nil, 2000, "the push has no audio")
	f(media.H265, media.Alaw, ffmpeg.ErrMissing, 5000, "the audio is PCMA.*needs ffmpeg.*is H.265.*keyframe interval")
	target.addsSilence = true
	f(media.H264, "", nil, 2000, "^$")
	f(media.H264, media.Alaw, ffmpeg.ErrMissing, 2000, "silence instead")
	isToWeir = true
	f(media.H265, media.MPEGAudio, nil, 5000, "^$")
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
