package mp4

import (
	"testing"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
)

// Each language keeps the audio that is ahead of the last video frame, and that which resumes after the video.
func TestOutageCostsNoAudio(t *testing.T) {
	const frame, count = 20 * time.Millisecond, 10
	tracks := media.Tracks(proxytest.ParseSDP(t, proxytest.SDPVideoAudio).Media)
	tracks = append(tracks, tracks[1])
	tracks[2].ID = 2
	p, err := NewProgramPackager(tracks)
	proxytest.Must(t, err)
	sets := [][]byte{[]byte("\x67\x42\xc0\x1e\x95\xa7\x90"), []byte("\x68\xce\x38\x80")}
	params, err := media.ParseVideoParams(rtp.H264, sets)
	proxytest.Must(t, err)
	last, audio := p.Newest(), frames.AudioParamsOf(&tracks[1])
	for _, at := range []time.Duration{time.Second, 9 * time.Second} {
		p.WriteFrame(&media.Frame{Video: params, PTS: at, DTS: at, Duration: frame, IsKey: true, IsAfterGap: true})
		for i := range 2 * count {
			pts := at + time.Duration(i/2)*frame
			p.WriteFrame(&media.Frame{Track: 1 + i%2, Audio: audio, PTS: pts, Duration: frame, Data: []byte{0xfc}})
		}
		p.WriteFrame(&media.Frame{Video: params, PTS: at + frame, DTS: at + frame, Duration: frame, IsLast: true})
		first := last.After()
		last = first.After()
		muxed, further := last.Head.SplitTracks(last.Bytes)[1], JoinAlternate([]*Fragment{first, last}, 1)
		if len(muxed.samples) != count || len(further.samples) != count {
			t.Errorf("at %v: %d and %d audio frames", at, len(muxed.samples), len(further.samples))
		}
	}
}
