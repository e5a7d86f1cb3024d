package stream

import (
	"fmt"
	"reflect"
	"testing"
	"testing/synctest"
	"time"
)

func TestManifests(t *testing.T) {
	video := Track{Type: "video", Codec: "H.264", Width: 1280, Height: 720}
	audio := Track{Type: "audio", Codec: "AAC"}
	f := func(want Declaration, manifests ...string) {
		t.Helper()
		x := NewDeclarationIndex()
		for i, text := range manifests {
			x.Add("/s", fmt.Sprint("/s/", i), []byte(text))
		}
		if got := x.Get("/s"); !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	const media = "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXTINF:2,\n1.ts\n"
	f(Declaration{}, "<html>", "\x1f\x8b")
	f(Declaration{HLS: "/s/0"}, media)
	f(Declaration{HLS: "/s/0", IsVOD: true, Bitrate: 900, Tracks: []Track{video, audio}, isMultivariant: true},
		`#EXTM3U
#EXT-X-STREAM-INF:BANDWIDTH=100,CODECS="mp4a.40.2"
a.m3u8
#EXT-X-STREAM-INF:BANDWIDTH=900,RESOLUTION=1280x720,CODECS="avc1.64001f, mp4a.40.2"
v.m3u8
`, media+"#EXT-X-ENDLIST\n")
	f(Declaration{DASH: "/s/0", Bitrate: 900, Tracks: []Track{video, audio}}, `<MPD type="dynamic"><Period>
<AdaptationSet contentType="video" codecs="avc1.64001f"><Representation bandwidth="800" width="1280" height="720"/>
</AdaptationSet><AdaptationSet contentType="audio"><Representation bandwidth="100" codecs="mp4a.40.2"/>`)
}

func TestSamplesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := NewDeclarationIndex()
		for i := range maxSamples + 1 {
			if got := x.BeginSample(fmt.Sprint("/", i)); got != (i < maxSamples) {
				t.Errorf("sample %d: %t", i, got)
			}
		}
		x.EndSample()
		if x.BeginSample("/0") {
			t.Error("a manifest is sampled again at once")
		}
		<-time.After(sampleInterval)
		if !x.BeginSample("/0") {
			t.Error("a manifest is never sampled again")
		}
	})
}
