// Package rtpjpeg turns RTP/JPEG (RFC 2435), the Motion JPEG of RTSP cameras, into JPEG files.
//
// gortsplib's decoder joins the fragments and writes the JPEG headers. This package adds what cameras use and that
// decoder refuses: restart markers, and quantization tables that are sent only once or are more than two.
package rtpjpeg

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/bluenviron/gortsplib/v4/pkg/format/rtpmjpeg"
	pion "github.com/pion/rtp"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
)

// maxFrameBytes bounds the packets of one frame. RFC 2435 allows 2040 × 2040 pixels, which take 3 MB at high quality.
const maxFrameBytes = 8 << 20

// The main JPEG header (RFC 2435 §3.1).
const (
	typeAt, qAt, widthAt, heightAt = 4, 5, 6, 7
	headerLen                      = 8

	restartFlag = 64  // in the type: a restart marker header follows (§3.1.7)
	minInBandQ  = 128 // from this Q on, the first fragment has a quantization table header (§3.1.8)
	tableLen    = 64
)

// IsTrack reports whether m is a video track in RTP/JPEG.
func IsTrack(m *sdp.Media) bool { return m.Type == "video" && rtp.CodecOf(m.Encoding) == rtp.JPEG }

// A Depacketizer assembles the RTP packets of one track into JPEG files. The zero value is ready to use.
type Depacketizer struct {
	decoder rtpmjpeg.Decoder
	tables  map[byte][]byte // the last quantization tables for each Q
	err     error

	// The current frame.
	isIntact        bool
	timestamp       uint32
	size            int
	restartInterval []byte // two bytes, or nil
}

// Err returns the reason why the stream's frames cannot be assembled, or nil. Packet loss does not count as an error.
func (d *Depacketizer) Err() error { return d.err }

// Depacketize consumes an RTP packet, and returns the frame that it completes, or nil. It drops a frame that lacks a
// fragment. The caller owns the result.
func (d *Depacketizer) Depacketize(pkt []byte) (jpeg []byte) {
	payload := rtp.Payload(pkt)
	if len(payload) < headerLen {
		return nil
	}
	isFirst := rtp.JPEG.IsKey(payload)
	if isFirst {
		d.isIntact, d.timestamp, d.size = true, rtp.Timestamp(pkt), 0
	}
	// Drop fragments of another frame. The decoder checks only fragment offsets, which can line up by chance after a
	// packet loss that spans two frames.
	if d.isIntact = d.isIntact && rtp.Timestamp(pkt) == d.timestamp; !d.isIntact {
		return nil
	}
	d.size += len(pkt)
	payload, err := d.simplify(payload, isFirst)
	if err != nil {
		d.isIntact, d.err = false, err
		return nil
	}
	jpeg, err = d.decoder.Decode(&pion.Packet{Header: pion.Header{Marker: rtp.Marker(pkt)}, Payload: payload})
	if d.isIntact = errors.Is(err, rtpmjpeg.ErrMorePacketsNeeded); err != nil {
		return nil
	}
	if d.err = nil; d.restartInterval != nil { // a DRI segment may follow SOI
		return slices.Concat(jpeg[:2], []byte{0xff, 0xdd, 0, 4}, d.restartInterval, jpeg[2:])
	}
	return jpeg
}

var errTruncated = errors.New("an RTP/JPEG header is truncated")

// simplify returns a payload in the form that the decoder accepts. It is a copy, since the decoder keeps it.
func (d *Depacketizer) simplify(payload []byte, isFirst bool) (_ []byte, err error) {
	header, data := [headerLen]byte(payload), payload[headerLen:]
	switch kind := header[typeAt]; {
	case kind&^restartFlag > 1:
		return nil, fmt.Errorf("RTP/JPEG type %d is not supported", kind)
	case header[widthAt] == 0 || header[heightAt] == 0:
		return nil, errors.New("RTP/JPEG cannot describe frames of over 2040 pixels; lower the resolution")
	case d.size > maxFrameBytes:
		return nil, fmt.Errorf("a frame exceeds %d MiB", maxFrameBytes>>20)
	case kind&restartFlag == 0:
		d.restartInterval = nil
	case len(data) < 4:
		return nil, errTruncated
	default:
		header[typeAt] &^= restartFlag
		d.restartInterval, data = append(d.restartInterval[:0], data[:2]...), data[4:]
	}
	var tables []byte
	if q := header[qAt]; q < minInBandQ {
		header[qAt] = min(max(q, 1), 99) // as in RFC 2435 appendix A
	} else if isFirst {
		if tables, data, err = d.cutTables(q, data); err != nil {
			return nil, err
		}
	}
	return slices.Concat(header[:], tables, data), nil
}

// cutTables removes the quantization table header from the start of data, and returns it with at most two tables. If
// the header has no tables, cutTables reuses those last received for the same Q value.
func (d *Depacketizer) cutTables(q byte, data []byte) (tables, rest []byte, err error) {
	if len(data) < 4 || len(data) < 4+int(binary.BigEndian.Uint16(data[2:])) {
		return nil, nil, errTruncated
	}
	if data[1] != 0 {
		return nil, nil, errors.New("16-bit quantization tables are not supported")
	}
	size := int(binary.BigEndian.Uint16(data[2:]))
	if used := min(size/tableLen, 2) * tableLen; used > 0 {
		if d.tables == nil {
			d.tables = map[byte][]byte{}
		}
		d.tables[q] = slices.Concat([]byte{0, 0, 0, byte(used)}, data[4:4+used])
	}
	if d.tables[q] == nil {
		return nil, nil, errors.New("the quantization tables are missing")
	}
	return d.tables[q], data[4+size:], nil
}
