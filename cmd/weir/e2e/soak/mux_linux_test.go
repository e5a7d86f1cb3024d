//go:build e2e

package soak

import (
	"bytes"
	"encoding/hex"
	"math"
	"slices"
	"time"

	"github.com/bluenviron/gortmplib/pkg/amf0"
	pionrtp "github.com/pion/rtp"
	"github.com/pion/rtp/codecs"

	"weir/proxy/format/rtp"
)

// firstPTS returns usual, or the time that is -wrap before the end of a timestamp with the given bits and clock rate.
func firstPTS(usual time.Duration, bits, rate int) time.Duration {
	if *wrap == 0 {
		return usual
	}
	return rtp.Duration(1<<bits, rate) - *wrap
}

// muxFLV makes FLV tags, and appends them with put.
func (e *encoder) muxFLV(put func([]byte, tag) []byte) muxFunc {
	base, sps := firstPTS(0, 32, 1000), e.stream.sps()
	metadata := amf("onMetaData", amf0.Object{{Key: "videocodecid", Value: 7.0}, {Key: "audiocodecid", Value: 10.0}})
	avcConfig := slices.Concat([]byte{0x17, 0, 0, 0, 0, 1}, sps[1:4],
		[]byte{0xff, 0xe1, 0, byte(len(sps))}, sps, []byte{1, 0, byte(len(pps))}, pps)
	aacConfig := []byte{0xaf, 0, 0x14, 0x08} // AAC-LC, 16 kHz, mono
	headers := []tag{{dataTag, 0, metadata}, {videoTag, base, avcConfig}, {audioTag, base, aacConfig}}
	return func(b []byte, f frame, pts time.Duration) []byte {
		for _, t := range headers {
			b = put(b, t)
		}
		headers = nil
		if f.track == audio {
			return put(b, tag{audioTag, base + pts, append([]byte{0xaf, 1}, f.data...)})
		}
		head := be.AppendUint32([]byte{0x27, 1, 0, 0, 0}, uint32(len(f.data)))
		if f.isKey() {
			head[0] = 0x17
		}
		return put(b, tag{videoTag, base + pts, append(head, f.data...)})
	}
}

func appendFileTag(b []byte, t tag) []byte {
	ms := uint32(t.dts.Milliseconds())
	b = be.AppendUint32(b, uint32(t.kind)<<24|uint32(len(t.body)))
	b = be.AppendUint32(b, ms<<8|ms>>24)
	b = append(append(b, 0, 0, 0), t.body...)
	return be.AppendUint32(b, uint32(11+len(t.body)))
}

// muxRTP makes interleaved RTP, with a sender report every 5 s.
func (e *encoder) muxRTP() muxFunc {
	r := newRand(e.stream.id<<20 | e.index<<16 | int(e.opened.Add(1)))
	var headers [2]pionrtp.Header
	var base, nextReport [2]time.Duration
	for t := range headers {
		headers[t] = pionrtp.Header{Version: 2, PayloadType: byte(96 + t), SequenceNumber: 65000, SSRC: r.Uint32()}
		base[t] = firstPTS(rtp.Duration(int64(r.Uint32()), clockRate[t]), 32, clockRate[t])
	}
	return func(b []byte, f frame, pts time.Duration) []byte {
		h, channel := &headers[f.track], byte(2*f.track)
		h.Timestamp = uint32(rtp.Ticks(base[f.track]+pts, clockRate[f.track]))
		if pts >= nextReport[f.track] {
			report := rtp.SenderReport{SSRC: h.SSRC, Time: e.bed.began.Add(f.captured()), RTP: h.Timestamp}
			b = appendInterleaved(b, channel+1, report.Append(nil, "soak"))
			nextReport[f.track] = pts + 5*time.Second
		}
		payloads := e.packetize(f)
		for i, p := range payloads {
			h.Marker = i == len(payloads)-1
			head, _ := h.Marshal() // fails only for extensions
			b = appendInterleaved(b, channel, append(head, p...))
			h.SequenceNumber++
		}
		return b
	}
}

func (e *encoder) packetize(f frame) (payloads [][]byte) {
	if f.track == audio {
		auHeader := be.AppendUint16([]byte{0, 16}, uint16(len(f.data))<<3) // RFC 3640 §3.3.6
		return [][]byte{append(auHeader, f.data...)}
	}
	if f.isKey() {
		payloads = [][]byte{e.stream.sps(), pps}
	}
	return append(payloads, new(codecs.H264Payloader).Payload(1400, f.data)...)
}

func appendInterleaved(b []byte, channel byte, pkt []byte) []byte {
	b = be.AppendUint16(append(b, '$', channel), uint16(len(pkt)))
	return append(b, pkt...)
}

const tsPacketSize = 188

// muxTS makes MPEG-TS. Only a publisher restarts its clock with each connection.
func (e *encoder) muxTS() muxFunc {
	base := firstPTS(time.Duration(1400+1e6*e.index)*time.Millisecond, 33, 90000)
	var m tsMuxer
	return func(b []byte, f frame, pts time.Duration) []byte {
		if !e.isPublisher() {
			pts = f.captured()
		}
		return m.appendFrame(b, e.stream, f, rtp.Ticks(base+pts, 90000))
	}
}

// A tsMuxer writes a PCR with every video frame, and the length of every PES packet that can have one. At five frames
// per second, a muxer that omits either would add delays of its own.
type tsMuxer struct{ counters [pmtPID + 1]byte }

const (
	firstPID = 0x100 // of the video; the audio has the next
	pmtPID   = 0x1000
)

var pat, pmt = psi("00b00d0001c100000001f000"), psi("02b0170001c10000e100f0001be100f0000fe101f000")

// psi returns the payload of a packet with a section, which is given in hexadecimal and without its CRC.
func psi(text string) []byte {
	section, _ := hex.DecodeString(text)
	crc := ^uint32(0)
	for _, x := range section {
		crc ^= uint32(x) << 24
		for range 8 {
			crc = crc<<1 ^ 0x04c11db7*(crc>>31)
		}
	}
	return stuff(be.AppendUint32(append([]byte{0}, section...), crc), tsPacketSize-4)
}

// stuff pads or cuts b to a size.
func stuff(b []byte, size int) []byte { return append(b, bytes.Repeat([]byte{0xff}, size)...)[:size] }

func (m *tsMuxer) appendFrame(b []byte, s *stream, f frame, pts int64) []byte {
	if f.track == audio {
		n := len(f.data) + 7
		adts := []byte{0xff, 0xf1, 0x60, 0x40, byte(n >> 3), byte(n<<5) | 31, 0xfc}
		return m.appendPackets(b, firstPID+1, nil, pes(0xc0, pts, append(adts, f.data...)))
	}
	const hasPCR, isRandomAccess, pcrLead = 0x10, 0x40, 18000
	field := be.AppendUint64(nil, uint64(pts-pcrLead)<<15|0x7e00)[1:]
	field[0] = hasPCR
	units := [][]byte{nil, {9, 0xf0}}
	if f.isKey() {
		b = m.appendPackets(b, 0, nil, pat)
		b = m.appendPackets(b, pmtPID, nil, pmt)
		field[0] |= isRandomAccess
		units = append(units, s.sps(), pps)
	}
	return m.appendPackets(b, firstPID, field, pes(0xe0, pts, bytes.Join(append(units, f.data), []byte{0, 0, 0, 1})))
}

func pes(streamID byte, pts int64, data []byte) []byte {
	n := len(data) + 8
	if n > math.MaxUint16 {
		n = 0
	}
	return append([]byte{
		0, 0, 1, streamID, byte(n >> 8), byte(n), 0x80, 0x80, 5,
		0x21 | byte(pts>>29)&14, byte(pts >> 22), byte(pts>>14) | 1, byte(pts >> 7), byte(pts<<1) | 1,
	}, data...)
}

// appendPackets appends one payload unit. field is the content of its first adaptation field, or nil.
func (m *tsMuxer) appendPackets(b []byte, pid int, field, data []byte) []byte {
	const room = tsPacketSize - 4
	for unitStart := 0x40; len(data) > 0; unitStart, field = 0, nil {
		n := min(len(data), room)
		if field == nil {
			field = []byte{0} // the flags of a field that is only stuffing
		} else {
			n = min(n, room-1-len(field))
		}
		b = append(b, 0x47, byte(unitStart|pid>>8), byte(pid), 0x10|m.counters[pid]&15)
		m.counters[pid]++
		if size := room - 1 - n; size >= 0 {
			b[len(b)-1] |= 0x20
			b = append(append(b, byte(size)), stuff(field, size)...)
		}
		b, data = append(b, data[:n]...), data[n:]
	}
	return b
}
