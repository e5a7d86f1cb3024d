package purge

import (
	"encoding/binary"
	"strings"
)

const (
	// purgeVersion is the first byte of a gossip message. Messages of other versions are ignored.
	purgeVersion = 1
	// maxPurgeText is the longest URL, prefix or tag in a message, in bytes.
	maxPurgeText = 400
)

// The kinds of purge in a gossip message.
const (
	kindURL byte = iota
	kindPrefix
	kindTag
	kindSoft byte = 4 // a flag, combined with one of the above
)

// encodePurges encodes a gossip message. The purges must be in descending order of their numbers.
//
//	version  1 byte
//	epoch    8 bytes, big-endian
//	then, for each purge:
//	number   uvarint
//	kind     1 byte
//	shared   uvarint: length of the prefix shared with the previous text
//	length   uvarint: length of the rest
//	text     the rest of the URL, prefix or tag
func encodePurges(epoch uint64, purges []LogEntry) []byte {
	b := binary.BigEndian.AppendUint64([]byte{purgeVersion}, epoch)
	before := ""
	for _, n := range purges {
		kind, text := n.wireForm()
		shared := commonPrefixLen(text, before)
		b = append(binary.AppendUvarint(b, n.Number), kind)
		b = binary.AppendUvarint(b, uint64(shared))
		b = binary.AppendUvarint(b, uint64(len(text)-shared))
		b = append(b, text[shared:]...)
		before = text
	}
	return b
}

func (p *Order) wireForm() (kind byte, text string) {
	switch {
	case p.Tag != "":
		kind, text = kindTag, p.Tag
	case p.Prefix != "":
		kind, text = kindPrefix, p.Prefix
	default:
		kind, text = kindURL, p.URL
	}
	if p.Soft {
		kind |= kindSoft
	}
	return kind, text
}

// decodePurges decodes a gossip message. ok is false if any part of it is malformed.
func decodePurges(b []byte) (epoch uint64, purges []LogEntry, ok bool) {
	if len(b) < 9 || len(b) > maxMessageSize || b[0] != purgeVersion {
		return 0, nil, false
	}
	epoch = binary.BigEndian.Uint64(b[1:])
	r := gossipDecoder{rest: b[9:], ok: true}
	var last uint64
	for len(r.rest) > 0 && r.ok {
		n := r.next()
		if n.Number == 0 || last > 0 && n.Number >= last {
			return 0, nil, false
		}
		last = n.Number
		purges = append(purges, n)
	}
	return epoch, purges, r.ok
}

// A gossipDecoder decodes the purges of a gossip message. ok stays false after the first error.
type gossipDecoder struct {
	rest []byte
	prev string
	ok   bool
}

func (r *gossipDecoder) next() LogEntry {
	number := r.uvarint()
	kind := r.bytes(1)
	shared := r.uvarint()
	tail := r.bytes(r.uvarint())
	if !r.ok || shared > uint64(len(r.prev)) {
		r.ok = false
		return LogEntry{}
	}
	text := r.prev[:shared] + string(tail)
	r.prev = text
	p, ok := fromWireForm(kind[0], text)
	r.ok = ok
	return LogEntry{Order: p, Number: number}
}

func (r *gossipDecoder) uvarint() uint64 {
	v, n := binary.Uvarint(r.rest)
	if n <= 0 {
		r.ok = false
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

func (r *gossipDecoder) bytes(n uint64) []byte {
	if !r.ok || n > uint64(len(r.rest)) {
		r.ok = false
		return nil
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

func fromWireForm(kind byte, text string) (p Order, ok bool) {
	p.Soft = kind&kindSoft != 0
	path := strings.HasPrefix(text, "/")
	switch kind &^ kindSoft {
	case kindURL:
		p.URL, ok = text, path
	case kindPrefix:
		p.Prefix, ok = text, path
	case kindTag:
		p.Tag, ok = text, text != ""
	}
	return p, ok && len(text) <= maxPurgeText
}
