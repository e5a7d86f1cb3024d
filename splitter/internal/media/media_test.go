package media

import (
	"math/rand/v2"
	"slices"
	"testing"

	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/media/codec"
)

// Edges exchange only SDP, so every field must survive it.
func TestTracksSurviveSDP(t *testing.T) {
	aac, _ := AACTrack([]byte{0x11, 0x90})
	aac.Language, aac.Role, aac.Label, aac.BitRate = "de", Supplementary, "Hörfassung", 96_500
	video := VideoTrack(H264)
	video.FrameRate = 29.97
	want := []Track{
		video, aac, AudioTrack(EAC3, 48000, 6), AudioTrack(MPEGAudio, 44100, 2), OpusTrack(nil),
		OpusTrack(codec.OpusMapping{2, 1, 0, 2, 1}), {Kind: Text, Codec: "X-WEBVTT", ClockRate: 1000, Language: "en"},
	}
	for i := range want {
		want[i].ID = i
	}
	s, err := Describe(want, func(int) int { return 96 })
	proxytest.Must(t, err)
	atPeer, err := sdp.Parse(s.ForViewers())
	proxytest.Must(t, err)
	if got := Tracks(atPeer.Media); !slices.Equal(got, want) {
		t.Errorf("\n got %+v\nwant %+v", got, want)
	}
}

func TestLabelCannotAddLines(t *testing.T) {
	track := AudioTrack(Alaw, 8000, 1)
	track.Label = "a\r\nm=video 0 RTP/AVP 96"
	if got, want := track.Section(8), "m=audio 0 RTP/AVP 8\r\na=rtpmap:8 PCMA/8000/1\r\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSelect(t *testing.T) {
	tracks := []Track{
		{ID: 0, Kind: Text}, {ID: 1, Kind: Audio, Codec: AAC, Role: Supplementary}, {ID: 2, Kind: Audio, Codec: AC3},
		{ID: 3, Kind: Audio, Codec: Opus},
	}
	f := func(kind Kind, supports func(*Track) bool, want *Track) {
		t.Helper()
		if got := Select(tracks, kind, supports); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	f(Audio, Any, &tracks[2])
	f(Audio, Is(AAC, Opus), &tracks[3])
	f(Audio, Is(AAC), &tracks[1])
	f(Audio, Is(Alaw), nil)
	f(Video, Any, nil)
}

// A frame's time converts to any clock rate as its ticks would.
func TestTimeLosesNoTick(t *testing.T) {
	r, rates := rand.New(rand.NewPCG(1, 1)), []int{1000, 8000, 11025, 44100, 48000, 90000}
	for range 10_000 {
		ticks, from := r.Int64N(1<<41)-1<<40, rates[r.IntN(len(rates))]
		to := Track{ClockRate: rates[r.IntN(len(rates))]}
		if got, want := to.Ticks(Time(ticks, from)), codec.Rescale(ticks, from, to.ClockRate); got != want {
			t.Fatalf("%d ticks of %d Hz are %d of %d Hz, want %d", ticks, from, got, to.ClockRate, want)
		}
	}
}
