package origintest

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/bluenviron/gortsplib/v4"
	"github.com/bluenviron/gortsplib/v4/pkg/base"
	"github.com/bluenviron/gortsplib/v4/pkg/description"
	"github.com/pion/rtcp"
	"github.com/pion/rtp"

	wrtp "weir/proxy/format/rtp"
)

// cname is the RTCP CNAME, by which receivers group the tracks (RFC 3550 §6.5.1).
const cname = "origintest"

// A stream is the subset of the clip's tracks that one path serves.
type stream struct {
	*gortsplib.ServerStream
	medias [tracks]*description.Media // nil for tracks that the stream lacks
	ssrcs  [tracks]uint32
	vodSDP []byte // SDP with a duration; nil for a live stream
}

// newStream creates a stream with the given tracks. gortsplib allows this only during or after the server's Start.
func newStream(server *gortsplib.Server, c *clip, which ...int) (*stream, error) {
	s := &stream{}
	desc := &description.Session{Title: "clip"}
	for i, track := range which {
		kind := description.MediaTypeVideo
		if track == audio {
			kind = description.MediaTypeAudio
		}
		m := &description.Media{Type: kind, Formats: c.formats[track : track+1], Control: fmt.Sprint("trackID=", i)}
		s.medias[track] = m
		desc.Medias = append(desc.Medias, m)
	}
	s.ServerStream = &gortsplib.ServerStream{Server: server, Desc: desc}
	if err := s.Initialize(); err != nil {
		return nil, err
	}
	stats := s.Stats()
	for _, track := range which {
		m := s.medias[track]
		s.ssrcs[track] = stats.Medias[m].Formats[m.Formats[0]].LocalSSRC
	}
	return s, nil
}

// makeVOD turns s into a VOD stream, whose sessions each get their own packets. It adds a=range to the SDP, which
// gortsplib cannot do.
func (s *stream) makeVOD() error {
	body, err := s.Desc.Marshal(false)
	if err != nil {
		return err
	}
	length := fmt.Sprintf("a=range:npt=0-%.3f\r\nm=", clipLength.Seconds())
	s.vodSDP = bytes.Replace(body, []byte("m="), []byte(length), 1)
	return nil
}

// A packetizer assigns the sequence numbers and timestamps of one track.
type packetizer struct {
	payloadType uint8
	clock       int    // in Hz
	seq         uint16 // of the next packet
	offset      uint32 // timestamp of position 0
	last        uint32 // timestamp of the last packet

	packets, octets uint32 // totals for sender reports
}

// newPacketizers returns a packetizer for each track, with random initial values.
func newPacketizers(c *clip) (n [tracks]packetizer) {
	for i, f := range c.formats {
		n[i] = packetizer{payloadType: f.PayloadType(), clock: f.ClockRate(),
			seq: uint16(rand.Uint32()), offset: rand.Uint32()}
		n[i].last = n[i].offset
	}
	return n
}

// jump switches the track to unrelated RTP sequence numbers and timestamps. It returns a timestamp that is later than
// all packets before the switch and earlier than all packets after it.
func (p *packetizer) jump() (between uint32) {
	between = p.last + 1<<27
	p.seq, p.offset, p.last = uint16(rand.Uint32()), p.offset+1<<28, p.last+1<<28
	p.packets, p.octets = 0, 0
	return between
}

// packetize returns the RTP packets of a sample. timestamp is relative to position 0.
func (p *packetizer) packetize(s *sample, timestamp uint32) []*rtp.Packet {
	p.last = p.offset + timestamp
	packets := make([]*rtp.Packet, len(s.payloads))
	for i, payload := range s.payloads {
		packets[i] = &rtp.Packet{
			Header: rtp.Header{
				Version: 2, Marker: i == len(s.payloads)-1, PayloadType: p.payloadType,
				SequenceNumber: p.seq, Timestamp: p.offset + timestamp,
			},
			Payload: payload,
		}
		p.seq++
		p.packets++
		p.octets += uint32(len(payload))
	}
	return packets
}

// report returns an RTCP sender report that maps the wall-clock time now to the given position in the stream.
// gortsplib's own reports are not used, because the fraction of their NTP timestamp is wrong.
func (p *packetizer) report(ssrc uint32, now time.Time, position time.Duration) rtcp.RawPacket {
	r := wrtp.SenderReport{SSRC: ssrc, Time: now, RTP: p.offset + ticks(position, p.clock),
		Packets: p.packets, Octets: p.octets}
	return r.Append(nil, cname)
}

// okResponse returns a 200 response with an empty header.
func okResponse() *base.Response {
	return &base.Response{StatusCode: base.StatusOK, Header: base.Header{}}
}
