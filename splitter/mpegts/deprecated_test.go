package mpegts

import (
	"bytes"
	"testing"

	"weir/proxy/proxytest"
	"weir/proxy/rtp"
	"weir/splitter/frames"
)

func TestReadReturnsTicks(t *testing.T) {
	video, audio := testVideo{}.frames(), testAudio()
	all, err := Read(0, tidyStream(video, audio))
	proxytest.Must(t, err)
	v, a := all[0], all[1]
	if v.Codec != rtp.H264 || v.Sound != nil || v.Rate != 90000 || len(v.Frames) != len(video) || !v.Frames[0].Key {
		t.Fatalf("the video is %v at %d Hz, with %d frames", v.Codec, v.Rate, len(v.Frames))
	}
	for i, f := range v.Frames {
		if f.Shown != video[i].pts || f.Decoded != video[i].dts || f.Ticks != 0 {
			t.Fatalf("video frame %d has PTS %d, DTS %d and %d ticks", i, f.Shown, f.Decoded, f.Ticks)
		}
	}
	if a.Sound.Voice != frames.AAC || a.Rate != a.Sound.AAC.SampleRate || len(a.Frames) != len(audio) {
		t.Fatalf("the audio is %s at %d Hz, with %d frames", a.Sound.Voice, a.Rate, len(a.Frames))
	}
	for i, f := range a.Frames {
		if f.Shown != audio[i].pts*int64(a.Rate)/90000 || f.Ticks != 1024 || !bytes.HasSuffix(audio[i].data, f.Data) {
			t.Fatalf("audio frame %d has PTS %d and %d ticks", i, f.Shown, f.Ticks)
		}
	}
}
