package mpegts

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/mpeg4audio"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/frames"
	"weir/splitter/internal/format/codec"
)

// A track is one of a stream that is taken apart.
type demuxTrack struct {
	pid    uint16
	index  int // in the description
	format *streamFormat
	rtpmap string // as rtpmap has it
	fmtp   string
	rate   int64 // of its time stamps

	hasContinuity bool // count is known
	continuity    byte // of the last packet
	open          bool // unit has begun
	truncated     bool // a packet of it is missing
	pes           []byte
	maxPES        int                         // bound of unit, in bytes
	partialFrame  []byte                      // of sound: a frame that goes on in the next unit
	latmConfig    *mpeg4audio.StreamMuxConfig // of LATM, which says it now and then

	hasFrames   bool  // there has been a frame
	pts         int64 // when the next frame is played, in ticks of rate
	dtsOffset   int64 // how long before that it is decoded, in ticks of 90 kHz
	hasPTS      bool  // now is known
	lastPTS     int64 // the time of the last unit, in ticks of 90 kHz
	outliers    int   // units in a row whose times were far from the others
	lastOutlier int64 // the time of the last one

	mismatches     int    // frames in a row that are not as about and fmtp say
	mismatchFormat string // what they are

	packetizer frames.Packetizer
}

// A voice is a codec, and how it becomes RTP.
type streamFormat struct {
	media      string // "video" or "audio"
	rtpmap     string // as rtpmap has it; "" where the first frame says it
	packetize  func(t *demuxTrack, data []byte, at int64, hasPTS bool, emit func(*demuxTrack, []byte))
	codec      rtp.Codec                                        // of pictures
	audioCodec frames.AudioCodec                                // of sound
	read       func(t *demuxTrack, b []byte) (audioFrame, bool) // the next frame of sound
}

// moment is that of the frame that is being given.
func (t *demuxTrack) frameTime() FrameTime {
	pts := rtp.Duration(t.pts, t.rate)
	return FrameTime{pts - duration(t.dtsOffset), pts}
}

// alike reports whether another track has the same codec.
func (t *demuxTrack) hasSameCodec(o *demuxTrack) bool { return t.format == o.format }

// isAt reports whether another track has the same codec, and stands in the same place.
func (t *demuxTrack) isSameStream(o *demuxTrack) bool { return t.hasSameCodec(o) && t.pid == o.pid }

// newTrack is nil for what no output can show.
func (d *Demuxer) newTrack(e *pmtEntry, number int) *demuxTrack {
	v := e.format()
	if v == nil {
		return nil
	}
	t := d.newCodecTrack(v, number)
	t.pid = e.pid
	return t
}

func (d *Demuxer) newCodecTrack(v *streamFormat, number int) *demuxTrack {
	return &demuxTrack{index: number, format: v, rtpmap: v.rtpmap, rate: 90000,
		packetizer: frames.Packetizer{Type: payloadType, SSRC: uint32(number), Most: cmp.Or(d.Most, maxPayload)}}
}

// payloadType is that of all tracks: they do not share a session.
const payloadType = 96

// describe makes a description of tracks. Those that have not come are missing.
func describe(tracks []*demuxTrack) (*sdp.Session, error) {
	var b strings.Builder
	b.WriteString("v=0\r\no=- 0 0 IN IP4 0.0.0.0\r\ns=-\r\nt=0 0\r\n")
	found := 0
	for _, t := range tracks {
		info := t.rtpmap
		if t.hasFrames {
			found++
		} else if info == "" {
			info = "unknown/90000"
		}
		fmt.Fprintf(&b, "m=%s 0 RTP/AVP %d\r\na=rtpmap:%d %s\r\n", t.format.media, payloadType, payloadType, info)
		if t.fmtp != "" {
			fmt.Fprintf(&b, "a=fmtp:%d %s\r\n", payloadType, t.fmtp)
		}
	}
	if found == 0 {
		return nil, ErrNoSupportedTracks
	}
	s, err := sdp.Parse([]byte(b.String()))
	if err != nil {
		return nil, err
	}
	for i, t := range tracks {
		s.Media[i].Missing = !t.hasFrames
	}
	return s, nil
}

// maxPayload is how much of a unit goes into a packet, which is for outputs of this machine only.
const maxPayload = 60000

// pictures gives the units of an access unit (H.264 and H.265 annex B).
func packetizeVideo(t *demuxTrack, data []byte, at int64, hasPTS bool, emit func(*demuxTrack, []byte)) {
	if hasPTS {
		t.pts, t.hasPTS = at, true
	}
	if !t.hasPTS {
		return
	}
	unit, data := codec.CutAnnexB(data, t.truncated)
	for unit != nil {
		var after []byte
		after, data = codec.CutAnnexB(data, t.truncated)
		t.packetizer.WriteNAL(t.format.codec, unit, uint32(t.pts), after == nil, func(pkt []byte) { emit(t, pkt) })
		unit = after
	}
}

var startCode = []byte{0, 0, 1}

// readUnit reads the header of a unit (§2.4.3.6). Without data it is none.
func parsePES(b []byte) (at int64, hasPTS bool, data []byte) {
	if len(b) < 9 || !bytes.HasPrefix(b, startCode) || b[6]>>6 != 2 || len(b) < 9+int(b[8]) {
		return 0, false, nil
	}
	if b[7]&0x80 != 0 && b[8] >= 5 {
		at, hasPTS = readTimestamp(b[9:]), true
	}
	return at, hasPTS, b[9+int(b[8]):]
}

// length is how long a unit says that it is, 0 if it does not.
func (t *demuxTrack) declaredLength() int {
	if !t.open || len(t.pes) < 6 || t.pes[4]|t.pes[5] == 0 {
		return 0
	}
	return 6 + int(binary.BigEndian.Uint16(t.pes[4:]))
}
