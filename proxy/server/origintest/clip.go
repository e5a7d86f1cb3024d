package origintest

import (
	"bytes"
	"cmp"
	"embed"
	"errors"
	"io"
	"io/fs"
	"slices"
	"time"

	"github.com/bluenviron/gortsplib/v4/pkg/format"
	"github.com/bluenviron/mediacommon/v2/pkg/codecs/h264"
	"github.com/bluenviron/mediacommon/v2/pkg/formats/mpegts"
	"github.com/bluenviron/mediacommon/v2/pkg/formats/mpegts/codecs"
	"github.com/pion/rtp"
)

// content holds the clip (see makeclip.sh) and the default HTTP files. clip.m3u8 is an HLS playlist of the clip, with
// one byte range per GOP.
//
//go:embed clip.ts clip.m3u8 hello.txt
var content embed.FS

// Files returns the files that an origin serves by default. The clip is clip.ts.
func Files() fs.FS { return content }

// Properties of the clip that makeclip.sh generates. Both tracks have a whole number of samples, so that the clip loops
// without a gap.
const (
	clipLength = 8 * time.Second
	videoClock = 90000 // in Hz
	videoStep  = 3600  // ticks per video frame
	audioClock = 48000
	audioStep  = 1024
)

// The tracks of the clip, in SDP order.
const (
	video = iota
	audio
	tracks // number of tracks
)

// A clip holds the origin's media as RTP payloads. It is immutable after loadClip.
type clip struct {
	formats [tracks]format.Format
	samples []sample // of both tracks, sorted by time
}

// A sample is one video or audio frame.
type sample struct {
	track    int
	at       time.Duration // offset from the start of the clip
	ticks    uint32        // the exact offset, in ticks of the track's clock
	key      bool          // a video keyframe
	payloads [][]byte      // RTP payloads, in order
}

// loadClip parses an MPEG-TS clip. If ts is nil, it uses the embedded one.
func loadClip(ts []byte) (*clip, error) {
	var err error
	if ts == nil {
		if ts, err = content.ReadFile("clip.ts"); err != nil {
			return nil, err
		}
	}
	r := &mpegts.Reader{R: bytes.NewReader(ts)}
	if err := r.Initialize(); err != nil {
		return nil, err
	}
	c := &clip{}
	if err := c.readTracks(r); err != nil {
		return nil, err
	}
	for err == nil {
		err = r.Read()
	}
	if !errors.Is(err, io.EOF) {
		return nil, err
	}
	slices.SortStableFunc(c.samples, func(a, b sample) int { return cmp.Compare(a.at, b.at) })
	return c, nil
}

func (c *clip) readTracks(r *mpegts.Reader) error {
	for _, t := range r.Tracks() {
		var err error
		switch codec := t.Codec.(type) {
		case *codecs.H264:
			err = c.readVideo(r, t)
		case *codecs.MPEG4Audio:
			err = c.readAudio(r, t, codec)
		}
		if err != nil {
			return err
		}
	}
	if c.formats[video] == nil || c.formats[audio] == nil {
		return errors.New("clip lacks a track")
	}
	return nil
}

func (c *clip) readVideo(r *mpegts.Reader, t *mpegts.Track) error {
	f := &format.H264{PayloadTyp: 96, PacketizationMode: 1}
	enc, err := f.CreateEncoder()
	if err != nil {
		return err
	}
	c.formats[video] = f
	s := clipPacketizer{track: video, clock: videoClock, step: videoStep, encoder: enc}
	r.OnDataH264(t, func(_, _ int64, units [][]byte) error {
		for _, u := range units {
			switch h264.NALUType(u[0] & 0x1f) {
			case h264.NALUTypeSPS:
				f.SPS = u
			case h264.NALUTypePPS:
				f.PPS = u
			}
		}
		return c.add(&s, units, h264.IsRandomAccess(units))
	})
	return nil
}

func (c *clip) readAudio(r *mpegts.Reader, t *mpegts.Track, codec *codecs.MPEG4Audio) error {
	f := &format.MPEG4Audio{PayloadTyp: 97, Config: &codec.Config,
		SizeLength: 13, IndexLength: 3, IndexDeltaLength: 3} // RFC 3640 §3.3.6, AAC-hbr
	enc, err := f.CreateEncoder()
	if err != nil {
		return err
	}
	c.formats[audio] = f
	s := clipPacketizer{track: audio, clock: audioClock, step: audioStep, encoder: enc}
	r.OnDataMPEG4Audio(t, func(_ int64, frames [][]byte) error {
		for _, frame := range frames {
			if err := c.add(&s, [][]byte{frame}, false); err != nil {
				return err
			}
		}
		return nil
	})
	return nil
}

// A clipPacketizer packetizes one track while the clip is loaded. It derives timestamps from the sample count, because
// the container uses another clock.
type clipPacketizer struct {
	track       int
	clock, step uint32
	encoder     interface {
		Encode([][]byte) ([]*rtp.Packet, error)
	}
	next uint32 // timestamp of the next sample
}

func (c *clip) add(s *clipPacketizer, units [][]byte, key bool) error {
	packets, err := s.encoder.Encode(units)
	if err != nil {
		return err
	}
	at := time.Duration(s.next) * time.Second / time.Duration(s.clock)
	next := sample{track: s.track, at: at, ticks: s.next, key: key}
	for _, p := range packets {
		next.payloads = append(next.payloads, p.Payload)
	}
	c.samples = append(c.samples, next)
	s.next += s.step
	return nil
}

// looped returns sample n of the endlessly repeated clip, with its send time and its RTP timestamp. Both count from the
// start of the first repetition.
func (c *clip) looped(n int) (s *sample, due time.Duration, timestamp uint32) {
	s = &c.samples[n%len(c.samples)]
	begin := time.Duration(n/len(c.samples)) * clipLength
	return s, begin + s.at, ticks(begin, c.formats[s.track].ClockRate()) + s.ticks
}

// keyAt returns the index of the last keyframe at or before t.
func (c *clip) keyAt(t time.Duration) int {
	key := 0
	for i, s := range c.samples {
		if s.at > t {
			break
		}
		if s.key {
			key = i
		}
	}
	return key
}

// ticks converts d to a wrapping timestamp at the given clock rate. It handles whole seconds separately, because the
// product would overflow after a day.
func ticks(d time.Duration, rate int) uint32 {
	r := time.Duration(rate)
	return uint32(d/time.Second*r + d%time.Second*r/time.Second)
}
