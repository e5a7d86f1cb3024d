// Package retime reads and shifts the timestamps of HLS segments: MPEG-TS, packed audio and WebVTT, which share one
// clock (RFC 8216 §3.4, §3.5). It edits the bytes in place, since a demuxer and a muxer would drop what they do not
// know.
package retime

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"time"
)

// HeadSize is how much of a segment is searched for its first timestamp.
const HeadSize = 16 * packetSize

const (
	clockRate = 90_000
	tickMask  = 1<<33 - 1
)

// Ticks are a time on the clock of MPEG-TS, which has 90 kHz and wraps at 33 bits.
type Ticks uint64

// Add returns t plus d.
func (t Ticks) Add(d time.Duration) Ticks {
	return (t + Ticks(d.Milliseconds()*clockRate/1000)) & tickMask
}

// Sub returns t minus u, by the shorter way around.
func (t Ticks) Sub(u Ticks) time.Duration {
	const unusedBits = 64 - 33
	return time.Duration(int64((t-u)<<unusedBits)>>unusedBits) * time.Second / clockRate
}

// A Head describes a segment by its first bytes.
type Head struct {
	CanShift bool
	HasStart bool
	Start    Ticks // its first DTS or PTS
}

// ReadHead describes the segment that begins with b.
func ReadHead(b []byte) Head {
	if isTransportStream(b) {
		start, ok := firstTimestamp(b)
		return Head{CanShift: true, HasStart: ok, Start: start}
	}
	if field := id3Timestamp(b); field != nil {
		return Head{CanShift: true, HasStart: true, Start: Ticks(binary.BigEndian.Uint64(field)) & tickMask}
	}
	return Head{CanShift: webVTTHeader.Match(b)}
}

// Shift returns the segment in r with its timestamps moved by d, and by how many bytes that lengthens it. It waits for
// the first HeadSize bytes. A segment of another format stays as it is.
func Shift(r io.Reader, d time.Duration) (shifted io.Reader, growth int) {
	by, in := Ticks(0).Add(d), bufio.NewReaderSize(r, HeadSize)
	head, err := in.Peek(HeadSize)
	var rest io.Reader = in
	if err != nil { // Peek reports it only once
		rest = io.MultiReader(io.LimitReader(in, int64(len(head))), failedReader{err})
	}
	if isTransportStream(head) {
		return &packetShifter{in: rest, by: by}, 0
	}
	if field := id3Timestamp(head); field != nil {
		binary.BigEndian.PutUint64(field, (binary.BigEndian.Uint64(field)+uint64(by))&tickMask)
		return rest, 0
	}
	old := webVTTHeader.Find(head)
	if old == nil {
		return rest, 0
	}
	header := shiftWebVTT(old, by)
	io.CopyN(io.Discard, rest, int64(len(old))) // it is buffered
	return io.MultiReader(bytes.NewReader(header), rest), len(header) - len(old)
}

type failedReader struct{ err error }

func (r failedReader) Read([]byte) (int, error) { return 0, r.err }

// id3Timestamp returns the eight bytes with the timestamp of packed audio, or nil.
func id3Timestamp(head []byte) []byte {
	const size = 8
	_, field, _ := bytes.Cut(head, []byte("com.apple.streaming.transportStreamTimestamp\x00"))
	if !bytes.HasPrefix(head, []byte("ID3")) || len(field) < size {
		return nil
	}
	return field[:size]
}

var (
	// webVTTHeader matches the lines before the first empty one or the first cue, without the last line ending.
	webVTTHeader = regexp.MustCompile(`^\x{feff}?WEBVTT[^\r\n]*(\r?\n[A-Za-z][^\r\n]*)*`)
	timestampMap = regexp.MustCompile(`X-TIMESTAMP-MAP=.*MPEGTS:(\d{1,19})`)
)

// shiftWebVTT returns a header with another X-TIMESTAMP-MAP. Without one, the cues count from 0.
func shiftWebVTT(header []byte, by Ticks) []byte {
	at := timestampMap.FindSubmatchIndex(header)
	if at == nil {
		return fmt.Appendf(nil, "%s\nX-TIMESTAMP-MAP=MPEGTS:%d,LOCAL:00:00:00.000", header, by)
	}
	old, _ := strconv.ParseUint(string(header[at[2]:at[3]]), 10, 64) // 19 digits fit
	return fmt.Appendf(nil, "%s%d%s", header[:at[2]], (Ticks(old)+by)&tickMask, header[at[3]:])
}
