package codec

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/mpeg4audio"

	"weir/proxy/proxytest"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

func TestNALUnits(t *testing.T) {
	for sample, want := range map[string]string{
		"\x00\x00\x00\x02ab\x00\x00\x00\x01c": "[ab c]",
		"\x00\x00\x00\x00\x00\x00\x00\x01c":   "[c]",
		"\xff\xff\xff\xffab":                  "[ab]",
		"\x00\x00":                            "[]",
	} {
		if got := fmt.Sprintf("%s", slices.Collect(NALUnits([]byte(sample)))); got != want {
			t.Errorf("NALUnits(%q) = %s, want %s", sample, got, want)
		}
	}
}

func TestADTSRoundTrip(t *testing.T) {
	for _, channels := range []int{1, 2, 6, 8} {
		c := mpeg4audio.AudioSpecificConfig{Type: mpeg4audio.ObjectTypeAACLC, SampleRate: 44100, ChannelCount: channels}
		want, err := c.Marshal()
		proxytest.Must(t, err)
		written, ok := NewADTSConfig(&c)
		a, headerLen, size := ParseADTS(written.AppendFrame(nil, make([]byte, MaxAACFrame)))
		if !ok || size-headerLen != MaxAACFrame || a.Channels() != channels || !bytes.Equal(a.Config(), want) {
			t.Errorf("%d channels: parsed %+v with %d bytes", channels, a, size-headerLen)
		}
	}
}

func TestTimestampTagRoundTrip(t *testing.T) {
	audio, pts := CutTimestampTags(append(TimestampTag(1<<33+7), "audio"...), 5)
	if string(audio) != "audio" || pts != 7 {
		t.Errorf("got %q at %d, want the audio at 7", audio, pts)
	}
	if _, pts := CutTimestampTags([]byte("audio"), 1<<33+5); pts != 5 {
		t.Errorf("PTS %d without a tag, want 5", pts)
	}
}

func TestTicksDoesNotOverflow(t *testing.T) {
	if got := Ticks(2e9*time.Second+time.Second/2, 90000); got != 2e9*90000+45000 {
		t.Errorf("got %d", got)
	}
}

func FuzzParsers(f *testing.F) {
	f.Add(TimestampTag(1))
	f.Add([]byte("\xff\xf1\x50\x80\x01\x1f\xfc\x00\x00\x01a"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if a, headerLen, size := ParseADTS(b); size > 0 && (size <= headerLen || a.SampleRate() == 0) {
			t.Errorf("ParseADTS returned %+v with size %d", a, size)
		}
		for nal := range NALUnits(b) {
			if len(nal) == 0 {
				t.Error("empty NAL unit")
			}
		}
		CutAnnexB(b, false)
		CutTimestampTags(b, 0)
	})
}
