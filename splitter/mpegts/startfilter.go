package mpegts

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"weir/proxy/rtp"
)

// An Entrance has a transport stream begin where a decoder can: with its tables and a key frame. Before that the tables are kept
// back, without which nobody begins; all else passes. Of several programmes it can let one pass alone. It is for one goroutine.
type StartFilter struct {
	Program int // its number; 0: all pass

	psi             psiParser
	since           time.Time         // when the first packet came; zero before
	open            bool              // a decoder has what it needs
	held            map[uint16][]byte // the newest tables, by where they are
	heldSize        int               // bytes ever added to held
	programPIDs     map[uint16]bool   // what the programme has
	pat             pidWriter         // the table of programmes with that one alone
	out             []byte
	previousHadSets bool // the picture before has had parameter sets
}

// maxShut is how long a key frame is waited for. Some streams do not tell where they have one.
const keyframeTimeout = 5 * time.Second

// maxHeld is how many bytes of PSI are withheld before the filter opens without a keyframe.
const maxHeld = 1 << 20

// Take returns what of some packets passes, which is good until the next call. The error says that there is no such programme.
func (e *StartFilter) Filter(ts []byte, now time.Time) ([]byte, error) {
	if e.open && e.Program == 0 {
		return ts, nil
	}
	if e.since.IsZero() {
		e.since = now
	}
	e.out = e.out[:0]
	for ; len(ts) >= packetSize; ts = ts[packetSize:] {
		if err := e.filterPacket(ts[:packetSize]); err != nil {
			return nil, err
		}
	}
	if !e.open && now.Sub(e.since) > keyframeTimeout {
		e.release()
	}
	return e.out, nil
}

// Found reports whether it is known that the programme is there.
func (e *StartFilter) HasProgram() bool { return len(e.programPIDs) > 0 }

func (e *StartFilter) filterPacket(p []byte) error {
	pid, begins, data := uint16(p[1]&0x1f)<<8|uint16(p[2]), p[1]&0x40 != 0, payloadOf(p)
	if pid == patPID || slices.Contains(e.psi.pmtPIDs, pid) {
		if e.psi.consume(pid, begins, data) && e.Program != 0 {
			if err := e.selectProgram(); err != nil {
				return err
			}
		}
		if pid == patPID && e.Program != 0 {
			if !begins || len(e.programPIDs) == 0 {
				return nil
			}
			p = e.singleProgramPAT()
		} else if e.Program != 0 && !e.programPIDs[pid] {
			return nil
		}
		e.passPSI(pid, begins, p)
		return nil
	}
	if e.Program != 0 && pid >= firstProgramPID && !e.programPIDs[pid] {
		return nil
	}
	if !e.open && begins && (rtp.MP2T.IsKey(p) || hasParameterSets(data)) {
		if len(e.psi.programs) == 0 {
			return nil // without tables it is nothing to begin with, and would look as if it were
		}
		e.release()
	}
	e.out = append(e.out, p...)
	return nil
}

// firstOwn is the least number of what belongs to programmes: below are tables about the whole stream.
const firstProgramPID = 0x20

// payloadOf is what a packet has behind its header, nil for nothing.
func payloadOf(p []byte) []byte {
	data := p[headerSize:]
	switch {
	case p[3]&0x10 == 0:
		return nil
	case p[3]&0x20 == 0:
		return data
	}
	return data[min(1+int(data[0]), len(data)):]
}

// choose finds out what belongs to the programme.
func (e *StartFilter) selectProgram() error {
	i := slices.Index(e.psi.numbers, uint16(e.Program))
	if i < 0 {
		e.programPIDs = nil
		return fmt.Errorf("the transport stream has no programme %d: it has %v", e.Program, e.psi.numbers)
	}
	pid := e.psi.pmtPIDs[i]
	e.programPIDs = map[uint16]bool{pid: true, e.psi.pcrPIDs[pid]: true}
	for _, x := range e.psi.programs[pid] {
		e.programPIDs[x.pid] = true
	}
	return nil
}

// alone is a table of programmes that has only the one.
func (e *StartFilter) singleProgramPAT() []byte {
	i := slices.Index(e.psi.numbers, uint16(e.Program))
	body := binary.BigEndian.AppendUint16(nil, uint16(e.Program))
	return e.pat.appendSection(nil, 0, 1, binary.BigEndian.AppendUint16(body, 0xe000|e.psi.pmtPIDs[i]))
}

// table passes a packet of a table, or keeps it until there is something to begin with.
func (e *StartFilter) passPSI(pid uint16, begins bool, p []byte) {
	if e.open {
		e.out = append(e.out, p...)
		return
	}
	if e.held == nil {
		e.held = map[uint16][]byte{}
	}
	if begins {
		e.held[pid] = e.held[pid][:0]
	}
	e.held[pid] = append(e.held[pid], p...)
	if e.heldSize += len(p); e.heldSize > maxHeld || e.isAudioOnly() {
		e.release()
	}
}

// silent reports whether it is known that there are no pictures.
func (e *StartFilter) isAudioOnly() bool {
	for i, pid := range e.psi.pmtPIDs {
		if e.Program != 0 && e.psi.numbers[i] != uint16(e.Program) {
			continue
		}
		if all, known := e.psi.programs[pid]; !known || slices.ContainsFunc(all, pmtEntry.isAnyVideo) {
			return false
		}
	}
	return len(e.psi.pmtPIDs) > 0
}

// shows reports whether a track has pictures, of whatever codec.
func (e pmtEntry) isAnyVideo() bool {
	return bytes.IndexByte([]byte{0x01, 0x02, 0x10, 0x1b, 0x1f, 0x20, 0x21, 0x24, 0x33, 0x42, 0xd1, 0xea}, e.streamType) >= 0 || e.isVideo()
}

// enter lets the tables pass, from here on as they come.
func (e *StartFilter) release() {
	e.open = true
	e.out = append(e.out, e.held[patPID]...)
	for _, pid := range e.psi.pmtPIDs {
		e.out = append(e.out, e.held[pid]...)
	}
	e.held = nil
}

// hasSets reports whether a unit of pictures begins with parameter sets, or the header of a sequence. Most streams have them before
// key frames only.
func hasParameterSets(unit []byte) bool {
	if len(unit) < 4 || unit[3]>>4 != 0xe {
		return false
	}
	_, _, data := parsePES(unit)
	for {
		i := bytes.Index(data, startCode)
		if i < 0 || i+3 >= len(data) {
			return false
		}
		switch data = data[i+3:]; data[0] {
		case 0x27, 0x47, 0x67, 0x40, 0xb3: // of H.264, H.265 and MPEG-2
			return true
		case 0x00: // a picture of MPEG-2
			return false
		}
	}
}

// Mark has a packet say that decoding may begin with it, if that is so and there is room to say it: players and outputs look there.
// Where each picture has parameter sets they tell nothing.
func (e *StartFilter) MarkRandomAccess(p []byte) {
	if p[1]&0x40 == 0 || p[3]&0x30 != 0x30 || p[4] == 0 {
		return
	}
	data := payloadOf(p)
	if len(data) < 4 || data[3]>>4 != 0xe || !bytes.HasPrefix(data, startCode) {
		return
	}
	before := e.previousHadSets
	if e.previousHadSets = p[5]&0x40 == 0 && hasParameterSets(data); e.previousHadSets && !before {
		p[5] |= 0x40
	}
}
