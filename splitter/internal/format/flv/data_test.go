package flv

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bluenviron/gortmplib/pkg/amf0"

	"weir/proxy"
)

// frameAt returns the video frame with the number n, at 10 fps with a GOP of 1 s.
func frameAt(n int, start uint32) Tag {
	head := byte(0x27)
	if n%10 == 0 {
		head = 0x17
	}
	return Tag{Video, start + uint32(n)*100, fmt.Appendf([]byte{head, 1, 0, 0, 0}, "%020d", n)}
}

func TestCuePointsKeepTheirPlace(t *testing.T) {
	f := func(first int, interval time.Duration, want ...uint32) {
		synctest.Test(t, func(t *testing.T) {
			var r DataRelay
			const start = 1<<32 - 1200
			for n := range 40 {
				r.Write(frameAt(n, start))
				if n == 3 || n == 9 || n == 25 {
					r.Write(Tag{Data, frameAt(n, start).Time + 40, EncodeAMF("onCuePoint")})
				}
			}
			var got []uint32
			for n := first; n < 40; n++ {
				for _, cue := range r.Before(frameAt(n, 0)) {
					got = append(got, cue.Time)
				}
				proxy.Sleep(t.Context(), interval)
			}
			if !slices.Equal(got, want) {
				t.Errorf("from frame %d: cue points at %v, want %v", first, got, want)
			}
		})
	}
	f(0, 0, 340, 940, 2540)
	f(20, 0, 2100, 2100, 2540)
	f(30, 200*time.Millisecond, 3600, 3600, 3600)
}

func TestEncodersMetadataIsForwarded(t *testing.T) {
	var r DataRelay
	announce := func(title string) {
		r.Write(Tag{Data, 0, EncodeAMF("@setDataFrame", "onMetaData", amf0.ECMAArray{
			{Key: "encoder", Value: "obs"}, {Key: "title", Value: title}, number("audiocodecid", 7),
			{Key: "audioTrackIdInfoMap", Value: amf0.Object{}},
		})})
	}
	check := func(body []byte, title string) {
		t.Helper()
		want := "[{encoder obs} {title " + title + "} {audiocodecid 10} {width 64}]"
		if got := fmt.Sprint(metadataIn(body)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	own := encodeMetadata(amf0.ECMAArray{number("audiocodecid", 10), number("width", 64)})
	announce("one")
	check(r.Start(own), "one")
	announce("two")
	check(r.Before(frameAt(0, 0))[0].Body, "two")
	check(r.Start(own), "two")
}

func TestDataRelayIsBounded(t *testing.T) {
	var r DataRelay
	for range 1000 {
		r.Write(Tag{Data, 0, make([]byte, 1024-frameOverhead)})
	}
	if kept, dropped := len(r.Before(frameAt(0, 0))), r.TakeDropped(); kept != 256 || dropped != 744 {
		t.Errorf("%d messages are kept and %d dropped", kept, dropped)
	}
}

func FuzzDataRelay(f *testing.F) {
	f.Add(EncodeAMF(amf0.Object{{Key: "a", Value: amf0.StrictArray{nil, true, "b", 1.0}}}))
	f.Fuzz(func(t *testing.T, fields []byte) {
		var r DataRelay
		r.Write(Tag{Data, 0, append([]byte(onMetaData), fields...)})
		if got := r.Start(encodeMetadata(nil)); len(got) <= MaxAMF && metadataIn(got) == nil {
			t.Errorf("%q is no metadata", got)
		}
	})
}
