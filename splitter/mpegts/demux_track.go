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
type track struct {
	pid    uint16
	number int // in the description
	voice  *voice
	about  string // as rtpmap has it
	fmtp   string
	rate   int64 // of its time stamps

	counts  bool // count is known
	count   byte // of the last packet
	open    bool // unit has begun
	holed   bool // a packet of it is missing
	unit    []byte
	maxUnit int                         // bound of unit, in bytes
	rest    []byte                      // of sound: a frame that goes on in the next unit
	mux     *mpeg4audio.StreamMuxConfig // of LATM, which says it now and then

	came  bool  // there has been a frame
	now   int64 // when the next frame is played, in ticks of rate
	early int64 // how long before that it is decoded, in ticks of 90 kHz
	dated bool  // now is known
	last  int64 // the time of the last unit, in ticks of 90 kHz
	odds  int   // units in a row whose times were far from the others
	odd   int64 // the time of the last one

	others int    // frames in a row that are not as about and fmtp say
	other  string // what they are

	out frames.Packetizer
}

// A voice is a codec, and how it becomes RTP.
type voice struct {
	media  string // "video" or "audio"
	about  string // as rtpmap has it; "" where the first frame says it
	frames func(t *track, data []byte, at int64, dated bool, give func(*track, []byte))
	codec  rtp.Codec                              // of pictures
	sound  frames.AudioCodec                      // of sound
	read   func(t *track, b []byte) (sound, bool) // the next frame of sound
}

// moment is that of the frame that is being given.
func (t *track) moment() FrameTime {
	shown := rtp.Duration(t.now, t.rate)
	return FrameTime{shown - duration(t.early), shown}
}

// alike reports whether another track has the same codec.
func (t *track) alike(o *track) bool { return t.voice == o.voice }

// isAt reports whether another track has the same codec, and stands in the same place.
func (t *track) isAt(o *track) bool { return t.alike(o) && t.pid == o.pid }

// newTrack is nil for what no output can show.
func (d *Demuxer) newTrack(e *element, number int) *track {
	v := e.voice()
	if v == nil {
		return nil
	}
	t := d.trackOf(v, number)
	t.pid = e.pid
	return t
}

func (d *Demuxer) trackOf(v *voice, number int) *track {
	return &track{number: number, voice: v, about: v.about, rate: 90000,
		out: frames.Packetizer{Type: payloadType, SSRC: uint32(number), Most: cmp.Or(d.Most, maxPayload)}}
}

// payloadType is that of all tracks: they do not share a session.
const payloadType = 96

// describe makes a description of tracks. Those that have not come are missing.
func describe(tracks []*track) (*sdp.Session, error) {
	var b strings.Builder
	b.WriteString("v=0\r\no=- 0 0 IN IP4 0.0.0.0\r\ns=-\r\nt=0 0\r\n")
	come := 0
	for _, t := range tracks {
		about := t.about
		if t.came {
			come++
		} else if about == "" {
			about = "unknown/90000"
		}
		fmt.Fprintf(&b, "m=%s 0 RTP/AVP %d\r\na=rtpmap:%d %s\r\n", t.voice.media, payloadType, payloadType, about)
		if t.fmtp != "" {
			fmt.Fprintf(&b, "a=fmtp:%d %s\r\n", payloadType, t.fmtp)
		}
	}
	if come == 0 {
		return nil, ErrNoSupportedTracks
	}
	s, err := sdp.Parse([]byte(b.String()))
	if err != nil {
		return nil, err
	}
	for i, t := range tracks {
		s.Media[i].Missing = !t.came
	}
	return s, nil
}

// maxPayload is how much of a unit goes into a packet, which is for outputs of this machine only.
const maxPayload = 60000

// pictures gives the units of an access unit (H.264 and H.265 annex B).
func pictures(t *track, data []byte, at int64, dated bool, give func(*track, []byte)) {
	if dated {
		t.now, t.dated = at, true
	}
	if !t.dated {
		return
	}
	unit, data := codec.CutAnnexB(data, t.holed)
	for unit != nil {
		var after []byte
		after, data = codec.CutAnnexB(data, t.holed)
		t.out.WriteNAL(t.voice.codec, unit, uint32(t.now), after == nil, func(pkt []byte) { give(t, pkt) })
		unit = after
	}
}

var startCode = []byte{0, 0, 1}

// readUnit reads the header of a unit (§2.4.3.6). Without data it is none.
func readUnit(b []byte) (at int64, dated bool, data []byte) {
	if len(b) < 9 || !bytes.HasPrefix(b, startCode) || b[6]>>6 != 2 || len(b) < 9+int(b[8]) {
		return 0, false, nil
	}
	if b[7]&0x80 != 0 && b[8] >= 5 {
		at, dated = stampOf(b[9:]), true
	}
	return at, dated, b[9+int(b[8]):]
}

// length is how long a unit says that it is, 0 if it does not.
func (t *track) length() int {
	if !t.open || len(t.unit) < 6 || t.unit[4]|t.unit[5] == 0 {
		return 0
	}
	return 6 + int(binary.BigEndian.Uint16(t.unit[4:]))
}
