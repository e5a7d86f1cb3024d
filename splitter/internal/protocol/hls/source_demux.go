package hls

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strconv"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/frames"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/mpegts"
)

// Demuxed are segments of MPEG-TS, or of sound alone, of which one track is read.
type demuxed struct {
	kind  string // "video" or "audio"
	track *bmff.Track
	out   *frames.Packetizer // says what its packets are called

	stream *mpegts.Demuxer
	next   uint64 // the number behind the last segment
	number int    // of the track in the stream
	seq    uint16 // of the last packet

	fresh bool          // nothing has been given of the stream yet
	turns time.Duration // is added to its clock, which goes round
	last  time.Duration // when the last packet was decoded
	step  time.Duration // how much later than the one before

	give func(*bmff.Sample) error
	err  error // why no more is given of this segment
}

var _ mpegts.Sink = (*demuxed)(nil)

// newDemuxed reads as much of a segment as tells what there is.
func newDemuxed(s *segment, kind string, number int, near time.Duration) (*demuxed, error) {
	d := &demuxed{kind: kind, last: near}
	if err := d.read(s, func(*bmff.Sample) error { return errEnough }); d.track == nil {
		return nil, live.BadSourcef("no %s that is known comes with the playlist's segments: %w", kind, cmp.Or(err, errEmpty))
	}
	d.out = d.track.NewPacketizer(number)
	return d, nil
}

func (d *demuxed) tracks() []*bmff.Track { return []*bmff.Track{d.track} }

func (d *demuxed) read(s *segment, give func(*bmff.Sample) error) error {
	if d.stream == nil || s.breaks || s.next != d.next+1 {
		d.stream, d.fresh = mpegts.NewDemuxer(d), true
		d.stream.Most = maxPayload
	}
	d.next, d.give, d.err = s.next, give, nil
	err := d.take(s)
	if err = cmp.Or(d.err, err); err != nil {
		d.stream = nil // it has not seen the end of the segment
	}
	return err
}

func (d *demuxed) take(s *segment) (err error) {
	if isSounds(s) {
		return cmp.Or(d.stream.DemuxPackedAudio(s.data, int64((d.last+d.step)/time.Microsecond*9/100)), d.stream.Flush())
	}
	align := tsrtp.Aligner{}
	for _, part := range [][]byte{s.head, s.data} { // tables may stand before all segments
		for b := range slices.Chunk(part, piece) {
			align.Align(b, func(ts []byte) { err = cmp.Or(err, d.stream.Demux(ts)) })
			if cmp.Or(d.err, err) != nil {
				return err
			}
		}
	}
	return d.stream.Flush()
}

// Begin implements mpegts.Sink.
func (d *demuxed) Begin(s *sdp.Session, _ []uint32) {
	i := slices.IndexFunc(s.Media, func(m sdp.Media) bool { return m.Type == d.kind && m.IsPlayable() })
	if i < 0 {
		d.err = errTracks
		return
	}
	t := trackOf(&s.Media[i])
	if d.track == nil {
		d.track = t
	}
	d.number, d.err = i, cmp.Or(d.err, sameTracks(d.tracks(), []*bmff.Track{t}))
}

// trackOf is a track of a transport stream as other players know it.
func trackOf(m *sdp.Media) *bmff.Track {
	t := &bmff.Track{Type: m.Type, About: m.Encoding + "/" + strconv.Itoa(m.ClockRate), Fmtp: m.Fmtp, Rate: m.ClockRate}
	if m.Channels != "" {
		t.About += "/" + m.Channels
	}
	switch {
	case rtp.CodecOf(m.Encoding) == rtp.H264:
		t.Fmtp = "packetization-mode=1"
	case frames.AudioCodec(m.Encoding) == frames.AAC:
		t.Fmtp = "streamtype=5;profile-level-id=1;mode=AAC-hbr;" + m.Fmtp
	}
	return t
}

// maxPayload is what fits a datagram on all usual ways, in bytes.
const maxPayload = 1400

// turn is how long the clock of a transport stream takes to go round: 2^33 ticks.
const turn = (1 << 33) * time.Second / tsrtp.ClockRate

// Packet implements mpegts.Sink.
func (d *demuxed) Packet(track int, pkt []byte) {
	if d.err != nil || track != d.number {
		return
	}
	at := d.stream.Now()
	if d.fresh && d.last != 0 {
		d.turns = time.Duration(math.Round(float64(d.last-at.Decoded)/float64(turn))) * turn
	}
	x := bmff.Sample{Decoded: at.Decoded + d.turns, Shown: at.Shown + d.turns, Data: pkt}
	if step := x.Decoded - d.last; step > 0 && !d.fresh {
		d.step = step
	}
	x.Lasts = min(d.step, overlap)
	d.fresh, d.last = false, x.Decoded
	d.err = d.give(&x)
}

// write implements container. What the stream has made is a packet already.
func (d *demuxed) write(x *bmff.Sample, to func(pkt []byte)) {
	d.seq++
	pkt := x.Data
	pkt[1] = pkt[1]&0x80 | d.out.Type
	binary.BigEndian.PutUint16(pkt[2:], d.seq)
	binary.BigEndian.PutUint32(pkt[4:], d.track.Timestamp(x.Shown))
	binary.BigEndian.PutUint32(pkt[8:], d.out.SSRC)
	to(pkt)
}
