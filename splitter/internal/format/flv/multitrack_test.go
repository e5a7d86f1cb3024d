package flv

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/bluenviron/gortmplib/pkg/amf0"

	"weir/proxy/proxytest"
	"weir/splitter/internal/media"
)

const (
	secondConfig = "\x95\x00mp4a\x01\x12\x10" // 44.1 kHz
	secondFrame  = "\x95\x01mp4a\x01\x21\x10\x04"
)

func TestFurtherAudioTracks(t *testing.T) {
	f := func(name, want, warning string, steps ...step) {
		t.Helper()
		var warnings []string
		steps = append([]step{metadata("width", "audiocodecid"), v(0, videoConfig), a(0, audioConfig)}, steps...)
		got := demux(t, Demuxer{Warn: func(text string) { warnings = append(warnings, text) }}, steps...)
		if got != "H264/90 MPEG4/48"+want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, want)
		}
		if len(warnings) != min(len(warning), 1) || !strings.Contains(fmt.Sprint(warnings), warning) {
			t.Errorf("%s: warnings %q", name, warnings)
		}
	}
	first := v(0, key)
	f("OBS", " MPEG4/44@0s: v0.. a48000 a44100", "",
		a(0, secondConfig), first, a(1000, audioFrame), a(1000, secondFrame))
	f("two tracks in a message", " MPEG4/44@0s: v0.. a48000 a44100", "",
		a(0, secondConfig), first, a(1000, "\x95\x11mp4a\x00\x00\x00\x01\x21\x01\x00\x00\x01\x21"))
	f("ffmpeg: an empty configuration announces E-AC-3", " eac3/48@0s: v0.. a0", "", a(0, "\x95\x00ec-3\x01"), first,
		a(0, "\x95\x01ec-3\x01\x0b\x77\x00\x05\x34\x87\x00\x00\x00\x00\x00\x00"))
	f("announced in vain", "@500ms: v0..", "", a(0, "\x95\x00ec-3\x01"), first)
	f("too late", "@0s: v0.. v40", "started late",
		first, a(0, secondConfig), a(0, secondFrame), a(23, secondFrame), v(40, delta))
	f("a new sample rate", " MPEG4/44@0s: v0.. v40", "changed its format",
		a(0, secondConfig), first, a(0, secondConfig[:7]+"\x11\x90"), a(0, secondFrame), v(40, delta))
	f("FLAC", "@0s: v0..", "not supported", first, a(0, "\x95\x01fLaC\x01\xff"))
	f("a second video", " H264/90@0s: v0.. v0..", "",
		v(0, "\x96\x00avc1\x01"+videoConfig[5:]), first, v(0, "\x96\x03avc1\x01"+idr))

	var many []step
	for id := range byte(255) {
		many = append(many, a(0, secondConfig[:6]+string([]byte{id + 1})+"\x12\x10"))
	}
	f("too many", strings.Repeat(" MPEG4/44", maxFurther)+"@0s: v0..", "more than 15", append(many, first)...)
}

func TestLanguagesFromMetadata(t *testing.T) {
	d, now := &Demuxer{}, time.Now()
	d.Write(Tag{Type: Data, Body: EncodeAMF("onMetaData", amf0.ECMAArray{
		{Key: "language", Value: "eng"},
		{Key: "audioTrackIdInfoMap", Value: amf0.Object{{Key: "1", Value: amf0.Object{{Key: "lang", Value: "ger"}}}}},
	})}, now)
	for _, body := range []string{secondConfig, audioConfig, audioFrame} {
		d.Write(a(0, body).Tag, now)
	}
	s, err := d.Describe(now.Add(trackTimeout))
	proxytest.Must(t, err)
	if got := fmt.Sprint(media.Keys(media.Tracks(s.Media))); got != "[audio-en audio-de]" {
		t.Error(got)
	}
}
