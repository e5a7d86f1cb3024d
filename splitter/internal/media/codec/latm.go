package codec

// A LATMConfig is a StreamMuxConfig with one AAC stream (ISO/IEC 14496-3 table 1.42). mediacommon's parser accepts only
// audioMuxVersion 0 and AAC-LC in a standard layout, without other data or padding.
type LATMConfig struct {
	Config    []byte // the AudioSpecificConfig; nil until one has been read
	subframes int
	otherBits int // length of the data that follows the frames
}

// ParseLATMConfig returns the AudioSpecificConfig in a StreamMuxConfig, or nil. Like ffmpeg, it ignores the rest, which
// sources truncate or pad.
func ParseLATMConfig(b []byte) []byte {
	var c LATMConfig
	c.read(&BitReader{Data: b})
	return c.Config
}

func (c *LATMConfig) read(r *BitReader) (ok bool) {
	isVersion1 := r.Flag()
	if isVersion1 {
		if r.Flag() { // audioMuxVersionA
			return false
		}
		readLATMValue(r) // taraBufferFullness
	}
	hasSameFraming := r.Flag()
	c.subframes = r.Read(6) + 1
	hasOneStream, size := r.Read(7) == 0, 0
	if isVersion1 {
		size = readLATMValue(r)
	}
	config := *r
	if _, ok = readAACConfig(r); !ok || size < 0 || size > 8*maxAACConfig {
		return false
	}
	if r.Pos = max(r.Pos, config.Pos+size); r.Pos-config.Pos > 8*maxAACConfig {
		return false
	}
	c.Config = readBytes(&config, r.Pos-config.Pos)
	frameLengthType := r.Read(3)
	r.Pos += 8 // latmBufferFullness
	if c.otherBits = 0; r.Flag() {
		c.otherBits = readOtherDataLength(r, isVersion1)
	}
	if r.Flag() {
		r.Pos += 8 // CRC
	}
	return hasSameFraming && hasOneStream && frameLengthType == 0 && c.otherBits >= 0 && c.otherBits <= 8*len(r.Data)
}

func readLATMValue(r *BitReader) int { return r.Read(8 * (r.Read(2) + 1)) }

func readOtherDataLength(r *BitReader, isVersion1 bool) (n int) {
	if isVersion1 {
		return readLATMValue(r)
	}
	for more := true; more; {
		more = r.Flag()
		n = n<<8 | r.Read(8)
	}
	return n
}

// readBytes returns a copy of the next n bits, padded to whole bytes.
func readBytes(r *BitReader, n int) []byte {
	w := bitWriter{data: make([]byte, 0, (n+7)/8)}
	for ; n >= 8; n -= 8 {
		w.data = append(w.data, byte(r.Read(8)))
	}
	w.copy(r, n)
	return w.data
}

// Split parses the AudioMuxElement at the start of b, which may carry a new configuration (table 1.41). It appends the
// element's raw AAC frames to frames, and returns its size. If it is invalid, the size is 0 and c does not change.
func (c *LATMConfig) Split(frames [][]byte, b []byte) (_ [][]byte, size int) {
	r, next, all := BitReader{Data: b}, *c, frames
	if useSameStreamMux := r.Flag(); !useSameStreamMux && !next.read(&r) || next.Config == nil {
		return frames, 0
	}
	for range next.subframes {
		n := 0
		for more := 255; more == 255; n += more {
			more = r.Read(8)
		}
		if n == 0 || r.Pos+8*n > 8*len(b) {
			return frames, 0
		}
		all = append(all, readBytes(&r, 8*n))
	}
	if r.Pos += next.otherBits; r.Overrun() {
		return frames, 0
	}
	*c = next
	return all, (r.Pos + 7) / 8
}
