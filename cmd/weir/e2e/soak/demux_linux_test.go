//go:build e2e

package soak

import (
	"bytes"
	"fmt"
	"io"
	"runtime/debug"
	"slices"
	"time"

	"github.com/Eyevinn/mp4ff/mp4"
	"github.com/bluenviron/mediacommon/v2/pkg/codecs/h264"

	"weir/proxy/format/rtp"
)

// An unwrapper extends a timestamp that wraps.
type unwrapper struct {
	ticks int64
	isSet bool
}

func (u *unwrapper) unwrap(ticks int64, bits, rate int) time.Duration {
	if !u.isSet {
		u.ticks, u.isSet = ticks, true
	}
	u.ticks += (ticks - u.ticks) << (64 - bits) >> (64 - bits)
	return rtp.Duration(u.ticks, rate)
}

func uint24(b []byte) int { return int(b[0])<<16 | int(be.Uint16(b[1:])) }

// checkNAL ignores SEI, parameter sets and delimiters.
func (c *checker) checkNAL(nal []byte, pts time.Duration) {
	if kind := h264.NALUType(nal[0] & 31); kind < h264.NALUTypeSEI || kind > h264.NALUTypeAccessUnitDelimiter {
		c.checkFrame(video, nal, pts)
	}
}

// checkSample checks a sample of MP4 or FLV.
func (c *checker) checkSample(t track, data []byte, pts time.Duration) {
	if t == audio {
		c.checkFrame(audio, data, pts)
		return
	}
	var units h264.AVCC
	if err := units.Unmarshal(data); err != nil {
		c.note(corrupt, 0, err.Error())
	}
	for _, nal := range units {
		c.checkNAL(nal, pts)
	}
}

func (c *checker) readFLV(next func() (tag, error)) error {
	var clock unwrapper
	for {
		t, err := next()
		if err != nil {
			return err
		}
		switch isFrame := len(t.body) > 5 && t.body[1] == 1; {
		case isFrame && t.kind == audioTag:
			c.checkSample(audio, t.body[2:], clock.unwrap(t.dts.Milliseconds(), 32, 1000))
		case isFrame && t.kind == videoTag:
			offset := int32(be.Uint32(t.body[2:])) >> 8
			c.checkSample(video, t.body[5:], clock.unwrap(t.dts.Milliseconds()+int64(offset), 32, 1000))
		}
	}
}

func (c *checker) readFLVFile(r io.Reader) error {
	if _, err := io.CopyN(io.Discard, r, int64(len(flvHeader)-4)); err != nil {
		return err
	}
	var head [15]byte // starts with the size of the previous tag
	return c.readFLV(func() (tag, error) {
		if _, err := io.ReadFull(r, head[:]); err != nil {
			return tag{}, err
		}
		ms := int(head[11])<<24 | uint24(head[8:])
		t := tag{head[4], time.Duration(ms) * time.Millisecond, make([]byte, uint24(head[5:]))}
		_, err := io.ReadFull(r, t.body)
		return t, err
	})
}

// An mp4Demuxer checks fragmented MP4. It keeps the init segment between calls.
type mp4Demuxer struct {
	*checker
	moov *mp4.MoovBox
}

// read returns nil if r ends after a box.
func (d *mp4Demuxer) read(r io.Reader) error {
	var moof *mp4.MoofBox
	for {
		box, err := mp4.DecodeBox(0, r)
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		switch box := box.(type) {
		case *mp4.MoovBox:
			d.moov = box
		case *mp4.MoofBox:
			moof = box
		case *mp4.MdatBox:
			for _, traf := range moof.Trafs {
				d.checkRuns(traf, box.Data, int(moof.Size()+box.HeaderSize()))
			}
		}
	}
}

// checkRuns checks the samples of a track fragment. data starts at the given offset from the moof.
func (d *mp4Demuxer) checkRuns(traf *mp4.TrafBox, data []byte, offset int) {
	i := slices.IndexFunc(d.moov.Traks, func(t *mp4.TrakBox) bool { return t.Tkhd.TrackID == traf.Tfhd.TrackID })
	mdia, t, dts := d.moov.Traks[i].Mdia, audio, int64(traf.Tfdt.BaseMediaDecodeTime())
	if mdia.Hdlr.HandlerType == "vide" {
		t = video
	}
	for _, run := range traf.Truns {
		run.AddSampleDefaultValues(traf.Tfhd, d.moov.Mvex.Trexs[i])
		rest := data[int(run.DataOffset)-offset:]
		for _, s := range run.Samples {
			d.checkSample(t, rest[:s.Size], rtp.Duration(dts+int64(s.CompositionTimeOffset), int(mdia.Mdhd.Timescale)))
			rest, dts = rest[s.Size:], dts+int64(s.Dur)
		}
	}
}

// A tsDemuxer checks MPEG-TS, including its continuity counters.
type tsDemuxer struct {
	*checker
	pids  map[uint16]*pidState
	clock unwrapper
}

type pidState struct {
	counter byte
	pes     []byte // nil between two PES packets
}

func newTSDemuxer(c *checker) *tsDemuxer { return &tsDemuxer{checker: c, pids: map[uint16]*pidState{}} }

// read returns nil if r ends after a packet.
func (d *tsDemuxer) read(r io.Reader) error {
	pkt := make([]byte, tsPacketSize)
	for {
		if _, err := io.ReadFull(r, pkt); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		d.checkPacket(pkt)
	}
}

func (d *tsDemuxer) checkPacket(pkt []byte) {
	const nullPID = 0x1fff
	pid, counter, payload := be.Uint16(pkt[1:])&nullPID, pkt[3]&15, pkt[4:]
	if pkt[0] != 0x47 {
		d.note(corrupt, 0, "no sync byte")
		return
	}
	if d.pids[pid] == nil {
		d.pids[pid] = &pidState{counter: counter - 1}
	}
	s, isDiscontinuity := d.pids[pid], false
	if pkt[3]&0x20 != 0 {
		isDiscontinuity = payload[0] > 0 && payload[1]&0x80 != 0
		payload = payload[1+int(payload[0]):]
	}
	isRepeatedPAT := pid == 0 && counter == s.counter // ISO 13818-1 §2.4.3.3
	switch isCounted := len(payload) > 0 && pid != nullPID && !isRepeatedPAT; {
	case isDiscontinuity:
		d.interrupt(s)
		d.signalDiscontinuity(video, audio)
	case isCounted && counter != (s.counter+1)&15:
		d.interrupt(s)
		d.note(torn, 0, fmt.Sprint("continuity counter of PID ", pid))
	}
	s.counter = counter
	if pkt[1]&0x40 != 0 && bytes.HasPrefix(payload, []byte{0, 0, 1}) {
		d.endPES(s)
		s.pes = slices.Clone(payload)
	} else if s.pes != nil {
		s.pes = append(s.pes, payload...)
	}
	if s.pes != nil && int(be.Uint16(s.pes[4:]))+6 == len(s.pes) {
		d.endPES(s)
	}
}

// interrupt drops a PES packet without a length, unless its frame is complete.
func (d *tsDemuxer) interrupt(s *pidState) {
	units := bytes.Split(s.pes, []byte{0, 0, 1})
	if _, ok := parseLabel(units[len(units)-1]); ok {
		d.endPES(s)
	}
	s.pes = nil
}

func (d *tsDemuxer) endPES(s *pidState) {
	b := s.pes
	if b == nil {
		return
	}
	s.pes = nil
	ticks := int64(b[9]&14)<<29 | int64(be.Uint16(b[10:])>>1)<<15 | int64(be.Uint16(b[12:])>>1)
	pts, data := d.clock.unwrap(ticks, 33, 90000), b[9+int(b[8]):]
	switch {
	case int(be.Uint16(b[4:]))+6 > len(b):
		d.note(torn, 0, "a short PES packet")
	case b[3] >= 0xe0:
		for _, nal := range bytes.Split(data, []byte{0, 0, 1})[1:] {
			d.checkNAL(bytes.TrimRight(nal, "\x00"), pts)
		}
	default:
		for ; len(data) > 0; pts += period[audio] {
			size := uint24(data[3:]) >> 5 & 0x1fff // of the ADTS frame
			d.checkFrame(audio, data[7:size], pts)
			data = data[size:]
		}
	}
}

// An rtpDemuxer checks RTP with H.264 and AAC, or with MPEG-TS.
type rtpDemuxer struct {
	*checker
	ts     *tsDemuxer // nil until there is MPEG-TS
	seqs   [2]uint16
	clocks [2]unwrapper
	nal    []byte // from the fragments so far
}

func (d *rtpDemuxer) checkRTCP(t int, pkt []byte) {
	_, ntp, ticks, ok := rtp.ParseSenderReport(pkt)
	if clock := d.clocks[t]; ok && clock.isSet && d.ts == nil {
		d.setZero(track(t), rtp.FromNTP(ntp).Add(-clock.unwrap(int64(ticks), 32, clockRate[t])))
	}
}

func (d *rtpDemuxer) checkRTP(t int, pkt []byte) {
	defer d.recoverCorrupt()
	const mp2t = 33
	if step := int16(rtp.Seq(pkt) - d.seqs[t]); d.clocks[t].isSet && step != 1 {
		d.note(torn, 0, fmt.Sprintf("RTP sequence step %d in track %d", step, t))
		d.nal = nil
	}
	d.seqs[t] = rtp.Seq(pkt)
	pts, payload := d.clocks[t].unwrap(int64(rtp.Timestamp(pkt)), 32, clockRate[t]), rtp.Payload(pkt)
	d.needsReports = pkt[1]&0x7f != mp2t
	switch {
	case !d.needsReports:
		if d.ts == nil {
			d.ts = newTSDemuxer(d.checker)
		}
		for p := range slices.Chunk(payload, tsPacketSize) {
			d.ts.checkPacket(p)
		}
	case track(t) == audio:
		d.checkAAC(payload, pts)
	default:
		d.checkH264(payload, pts)
	}
}

// checkAAC checks a payload of RFC 3640.
func (d *rtpDemuxer) checkAAC(p []byte, pts time.Duration) {
	end := 2 + be.Uint16(p)/8
	data := p[end:]
	for header := range slices.Chunk(p[2:end], 2) {
		size := be.Uint16(header) >> 3
		d.checkFrame(audio, data[:size], pts)
		data, pts = data[size:], pts+period[audio]
	}
}

// checkH264 checks a payload of RFC 6184.
func (d *rtpDemuxer) checkH264(p []byte, pts time.Duration) {
	switch h264.NALUType(p[0] & 31) {
	case h264.NALUTypeSTAPA:
		for p = p[1:]; len(p) > 2; p = p[2+be.Uint16(p):] {
			d.checkNAL(p[2:2+be.Uint16(p)], pts)
		}
	case h264.NALUTypeFUA:
		if p[1]&0x80 != 0 {
			d.nal = []byte{p[0]&0xe0 | p[1]&31}
		} else if d.nal == nil {
			return
		}
		d.nal = append(d.nal, p[2:]...)
		if p[1]&0x40 != 0 {
			d.checkNAL(d.nal, pts)
			d.nal = nil
		}
	default:
		d.checkNAL(p, pts)
	}
}

// recoverCorrupt turns a demuxer's panic, as for a length that is out of range, into a finding.
func (c *checker) recoverCorrupt() {
	if v := recover(); v != nil {
		c.note(corrupt, 0, fmt.Sprintf("%v\n%s", v, debug.Stack()))
	}
}
