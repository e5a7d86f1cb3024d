// Package scte35 reads the time and the meaning of ad markers (ANSI/SCTE 35). Outputs pass the section itself on, so
// the other fields are skipped. Section numbers refer to that standard.
package scte35

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media/codec"
)

// A Kind is the meaning of a command.
type Kind uint8

// Kinds of commands.
const (
	Null   Kind = iota // a heartbeat: splice_null or bandwidth_reservation
	Out                // a break starts
	In                 // a break ends
	Cancel             // the event with this ID will not happen
	Other              // such as a program boundary, or an encrypted command
)

// A Command is the content of a splice_info_section, or of one of its segmentation descriptors.
type Command struct {
	Kind    Kind
	EventID uint32 // splice_event_id or segmentation_event_id
	Type    int    // for Out and In: the segmentation_type_id that starts the break; 0 for a splice_insert

	HasTime bool  // false for an immediate command
	Time    int64 // the 33-bit PTS of the splice, with pts_adjustment applied

	Duration   time.Duration // of the break; 0 if unknown
	AutoReturn bool          // the break ends after Duration, without an In
}

// Values of splice_command_type (§9.6.1).
const (
	spliceNull           = 0x00
	spliceInsert         = 0x05
	timeSignal           = 0x06
	bandwidthReservation = 0x07
)

const (
	tableID         = 0xfc
	headerSize      = 14 // up to splice_command_type
	crcSize         = 4
	segmentationTag = 0x02
	ptsMask         = 1<<33 - 1
)

// Errors returned by Parse.
var (
	ErrMalformed = errors.New("malformed SCTE-35 section")
	ErrCRC       = errors.New("wrong CRC in an SCTE-35 section")
)

// Parse returns the outermost command of ParseAll, which stands for the section.
func Parse(section []byte) (Command, error) {
	all, err := ParseAll(section)
	if err != nil {
		return Command{}, err
	}
	depth := func(c Command) uint { return uint(slices.Index(breakTypes, c.Type)) } // the highest without a Type
	return slices.MinFunc(all, func(a, b Command) int { return cmp.Compare(depth(a), depth(b)) }), nil
}

// ParseAll parses a splice_info_section (§9.6), and ignores bytes after it. It returns a command for each segmentation
// descriptor that starts, ends or cancels a break, with the starts last, or else a single command.
func ParseAll(section []byte) ([]Command, error) {
	if len(section) < headerSize || section[0] != tableID {
		return nil, ErrMalformed
	}
	size := 3 + int(binary.BigEndian.Uint16(section[1:])&0xfff)
	if size < headerSize+crcSize || size > len(section) {
		return nil, ErrMalformed
	}
	if codec.SectionCRC(section[:size]) != 0 {
		return nil, ErrCRC
	}
	all := []Command{{Kind: Other}}
	r := &codec.BitReader{Data: section[:size-crcSize], Pos: 8 * 4}
	if isEncrypted := r.Flag(); isEncrypted {
		return all, nil
	}
	r.Pos += 6
	adjustment := readTicks(r, 33)
	r.Pos = 8 * headerSize
	switch c := &all[0]; section[headerSize-1] {
	case spliceNull, bandwidthReservation:
		c.Kind = Null
	case spliceInsert:
		c.readInsert(r)
	case timeSignal:
		c.Time, c.HasTime = readSpliceTime(r)
		all = c.readDescriptors(r)
	}
	if r.Overrun() {
		return nil, ErrMalformed
	}
	for i, c := range all {
		if c.HasTime {
			all[i].Time = (c.Time + adjustment) & ptsMask
		}
	}
	return all, nil
}

// StartIn returns the index of the break that c ends, among open ones with the latest last, or -1. Descriptors pair by
// event ID and type. Encoders often end a break by a splice_insert with another ID, so that ends the latest.
func (c *Command) StartIn(open []Command) int {
	for i, o := range slices.Backward(open) {
		isSameType := o.Type == c.Type || o.Type == 0 || c.Type == 0
		if o.EventID == c.EventID && isSameType {
			return i
		}
	}
	if c.Type != 0 {
		return -1
	}
	return len(open) - 1
}

// readTicks reads a field of more than 16 bits.
func readTicks(r *codec.BitReader, bits int) int64 {
	return int64(r.Read(bits-16))<<16 | int64(r.Read(16))
}

// readSpliceTime reads a splice_time (§9.8.1).
func readSpliceTime(r *codec.BitReader) (pts int64, isSpecified bool) {
	if !r.Flag() {
		r.Pos += 7
		return 0, false
	}
	r.Pos += 6
	return readTicks(r, 33), true
}

// readEvent reads an event ID and its cancel indicator.
func (c *Command) readEvent(r *codec.BitReader) {
	c.EventID = uint32(r.Read(32))
	if r.Flag() {
		c.Kind = Cancel
	}
	r.Pos += 7
}

// readInsert reads a splice_insert (§9.7.3). If each component has its own time, the first one counts.
func (c *Command) readInsert(r *codec.BitReader) {
	c.readEvent(r)
	if c.Kind == Cancel {
		return
	}
	isOut, isProgram, hasDuration, isImmediate := r.Flag(), r.Flag(), r.Flag(), r.Flag()
	r.Pos += 4
	c.Kind = In
	if isOut {
		c.Kind = Out
	}
	times, tagBits := 1, 0
	if !isProgram {
		times, tagBits = r.Read(8), 8
	}
	for i := range times {
		r.Pos += tagBits
		if isImmediate {
			continue
		}
		pts, ok := readSpliceTime(r)
		if i == 0 {
			c.Time, c.HasTime = pts, ok
		}
	}
	if hasDuration {
		c.AutoReturn = r.Flag()
		r.Pos += 6
		c.Duration = rtp.Duration(readTicks(r, 33), 90000)
	}
}

// breakTypes are the values of segmentation_type_id that start a break (§10.3.3.1); the next value ends it. They nest
// in this order: break, placement opportunities, ad blocks, advertisements, overlay placement opportunities.
var breakTypes = []int{0x22, 0x34, 0x36, 0x44, 0x46, 0x30, 0x32, 0x38, 0x3a}

// readDescriptors returns the commands of a time_signal, whose time c has.
func (c *Command) readDescriptors(r *codec.BitReader) (all []Command) {
	size := r.Read(16)
	start := r.Pos / 8
	r.Pos += 8 * size
	if r.Overrun() {
		return nil
	}
	var starts, others []Command
	for b := r.Data[start:][:size]; len(b) >= 2; {
		end := min(len(b), 2+int(b[1]))
		d, ok := parseSegmentation(b[:end])
		d.HasTime, d.Time, b = c.HasTime, c.Time, b[end:]
		switch {
		case !ok:
		case d.Kind == Out:
			starts = append(starts, d)
		case d.Kind == Other:
			others = append(others, d)
		default:
			all = append(all, d)
		}
	}
	if all = append(all, starts...); all == nil {
		return append(others, *c)[:1]
	}
	return all
}

// parseSegmentation parses a segmentation_descriptor (§10.3.3).
func parseSegmentation(b []byte) (c Command, ok bool) {
	if len(b) < 6 || b[0] != segmentationTag || string(b[2:6]) != "CUEI" {
		return c, false
	}
	r := &codec.BitReader{Data: b[6:]}
	c.Kind = Other
	c.readEvent(r)
	if c.Kind == Cancel {
		return c, !r.Overrun()
	}
	isProgram, hasDuration := r.Flag(), r.Flag()
	r.Pos += 6
	if !isProgram {
		components := r.Read(8)
		r.Pos += 48 * components
	}
	if hasDuration {
		c.Duration = rtp.Duration(readTicks(r, 40)&ptsMask, 90000)
	}
	r.Pos += 8 // segmentation_upid_type
	upidSize := r.Read(8)
	r.Pos += 8 * upidSize
	typeID := r.Read(8)
	if start := typeID &^ 1; slices.Contains(breakTypes, start) {
		c.Kind, c.Type = In, start
		if typeID == start {
			c.Kind = Out
		}
	}
	return c, !r.Overrun()
}

// NewInsert returns the section of an immediate splice_insert. If duration is positive, it is that of the break, which
// does not end by itself.
func NewInsert(eventID uint32, isOut bool, duration time.Duration) []byte {
	const outOfNetwork, programSplice, hasDuration, immediate = 0x80, 0x40, 0x20, 0x10
	flags, breakDuration := byte(programSplice|immediate|0x0f), []byte(nil)
	if isOut {
		flags |= outOfNetwork
	}
	if duration > 0 {
		flags |= hasDuration
		breakDuration = binary.BigEndian.AppendUint64(nil, uint64(0x3f<<33|codec.Ticks(duration, 90000)&ptsMask))[3:]
	}
	command := append(binary.BigEndian.AppendUint32(nil, eventID), 0x7f, flags)
	command = append(append(command, breakDuration...), 0, 0, 0, 0) // unique_program_id and avails
	b := []byte{tableID, 0x30, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xf0, byte(len(command)), spliceInsert}
	b = append(append(b, command...), 0, 0) // no descriptors
	b[2] = byte(len(b) + crcSize - 3)
	return binary.BigEndian.AppendUint32(b, codec.SectionCRC(b))
}
