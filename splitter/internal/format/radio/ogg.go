package radio

import (
	"encoding/binary"

	"weir/splitter/internal/media/codec"
)

// An oggWriter packs Opus packets into Ogg pages (RFC 3533, RFC 7845). Like Icecast, it chains a new logical stream for
// each title, and a viewer that joins later gets that stream's header followed by the current pages.
type oggWriter struct {
	mapping          codec.OpusMapping
	header           []byte // the OpusHead and OpusTags pages of the current logical stream
	serial, sequence uint32
	granule          uint64 // samples in the logical stream so far
	lacing, body     []byte // of the page being built
}

// The flags of a page.
const (
	oggFirstPage = 2
	oggLastPage  = 4
)

const (
	maxOggSegments = 255
	opusPreSkip    = 312 // the delay of libopus in samples; RTP does not carry the encoder's value
)

// begin starts a logical stream.
func (o *oggWriter) begin(title string) {
	*o = oggWriter{mapping: o.mapping, serial: o.serial + 1}
	le := binary.LittleEndian
	channels, family := byte(o.mapping.Channels()), o.mapping.Family()
	head := le.AppendUint32(le.AppendUint16(append([]byte("OpusHead\x01"), channels), opusPreSkip), 48000)
	o.appendPacket(nil, append(append(head, 0, 0, family), o.mapping...), 0) // no gain
	o.header = o.appendPage(nil, oggFirstPage)

	tags := []byte("OpusTags\x04\x00\x00\x00Weir")
	if title == "" {
		tags = le.AppendUint32(tags, 0)
	} else {
		comment := "TITLE=" + truncateTitle(title)
		tags = append(le.AppendUint32(le.AppendUint32(tags, 1), uint32(len(comment))), comment...)
	}
	o.appendPacket(nil, tags, 0)
	o.header = o.appendPage(o.header, 0)
}

// appendPacket adds a packet to the page being built. If that page is full, it first appends it to out. It drops a
// packet that no page can hold, which is larger than valid Opus.
func (o *oggWriter) appendPacket(out, packet []byte, samples int) []byte {
	full := len(packet) / 255
	if full >= maxOggSegments {
		return out
	}
	if len(o.lacing)+full >= maxOggSegments {
		out = o.appendPage(out, 0)
	}
	for range full {
		o.lacing = append(o.lacing, 255)
	}
	o.lacing, o.body = append(o.lacing, byte(len(packet)%255)), append(o.body, packet...)
	o.granule += uint64(samples)
	return out
}

// appendPage appends the page being built to out, and starts the next one.
func (o *oggWriter) appendPage(out []byte, flags byte) []byte {
	le, start := binary.LittleEndian, len(out)
	out = le.AppendUint64(append(out, 'O', 'g', 'g', 'S', 0, flags), o.granule)
	out = le.AppendUint32(le.AppendUint32(out, o.serial), o.sequence)
	crcAt := len(out)
	out = append(append(append(out, 0, 0, 0, 0, byte(len(o.lacing))), o.lacing...), o.body...)
	le.PutUint32(out[crcAt:], codec.UpdateCRC(0, out[start:]))
	o.sequence, o.lacing, o.body = o.sequence+1, o.lacing[:0], o.body[:0]
	return out
}
