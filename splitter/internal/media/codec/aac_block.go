package codec

// This file finds the end and the channel elements of an AAC raw_data_block (ISO/IEC 14496-3 §4.4.2). Elements have no
// length fields, so that takes reading every Huffman code. It is done only for frames that cannot be passed on as they
// are.

// An aacHuffmanCodebook is a canonical Huffman code of ISO/IEC 14496-3 §4.A.1, reduced to what is needed to skip its
// values.
type aacHuffmanCodebook struct {
	counts []int  // of the codewords of each length, from 1
	signs  string // for each codeword in ascending order, the number of sign bits after it; "" if there are none
}

var scalefactorCode = aacHuffmanCodebook{counts: []int{1, 0, 1, 3, 2, 4, 3, 5, 4, 6, 6, 6, 5, 8, 4, 7, 3, 7, 46}}

// spectrumCodes is indexed by codebook. In escapeCodebook, each escape sequence after a codeword adds 3 to its digit.
var spectrumCodes = [...]aacHuffmanCodebook{
	1: {counts: []int{1, 0, 0, 0, 8, 0, 24, 0, 24, 8, 16}},
	2: {counts: []int{0, 0, 1, 1, 7, 24, 15, 19, 14}},
	3: {[]int{1, 0, 0, 4, 2, 6, 3, 5, 15, 15, 8, 9, 3, 3, 5, 2},
		"011112222232343311223232331221224334323244332333223243344233333344442233434443233"},
	4: {[]int{0, 0, 0, 10, 6, 0, 9, 21, 8, 14, 11, 2},
		"433331202222121144443333333333332222222222221111444444333333333433344422222243333"},
	5: {counts: []int{1, 0, 0, 4, 4, 0, 4, 12, 12, 12, 18, 10, 4}},
	6: {counts: []int{0, 0, 0, 9, 0, 16, 13, 8, 23, 8, 4}},
	7: {[]int{1, 0, 2, 1, 0, 4, 5, 10, 14, 15, 8, 4},
		"0112221122211222222221122212122222222211222222222222112222222222"},
	8: {[]int{0, 0, 1, 5, 7, 10, 14, 15, 8, 4}, "2212120112222222221122222222221212222222121222222222221212222112"},
	9: {[]int{1, 0, 2, 1, 0, 4, 3, 8, 11, 20, 31, 38, 32, 14, 4},
		"0112221122211222222221122222221212222222212222222212221222212222112222222222222122212222222222222222" +
			"222212212222222122222222222222212212222122222222222222222222222222222"},
	10: {[]int{0, 0, 0, 3, 8, 14, 17, 25, 31, 41, 22, 8},
		"2222112222211222202211222222222222121222222222222121222222222222222222122222122222222222222222121222" +
			"222212222221222222222222222221212122222222222222212122212221222222122"},
	11: {[]int{0, 0, 0, 2, 6, 7, 16, 59, 55, 95, 43, 6},
		"0281122222212122222221122222222222222255555251215255552222255225552252555252255222155222212552252522" +
			"2222252212222221222222222222221222222222224222222421222222222222222222222222222222122222222222222222" +
			"21222222222222222222222222222112222222222222222222222222212212122212222211222212212112112"},
}

// Codebooks with a special meaning (table 4.150). The two after noiseCodebook are for intensity stereo.
const (
	firstPairCodebook = 5 // the lower ones code four values at a time
	escapeCodebook    = 11
	noiseCodebook     = 13
)

// read reads a codeword, and returns its rank.
func (h *aacHuffmanCodebook) read(r *BitReader) (rank int) {
	rest := 0
	for _, n := range h.counts {
		if rest = rest<<1 | r.Read(1); rest < n {
			break
		}
		rank, rest = rank+n, rest-n
	}
	return rank + rest
}

// bandWidths returns the widths of the scalefactor bands of a long or a short window (tables 4.129 to 4.147), in units
// of four spectral values.
func bandWidths(rateIndex byte, isShort bool) string {
	if isShort {
		return shortBands[[...]int{0, 0, 0, 1, 1, 1, 2, 2, 3, 3, 3, 4, 4}[rateIndex]]
	}
	return longBands[[...]int{0, 0, 1, 2, 2, 3, 4, 4, 5, 5, 5, 6, 6}[rateIndex]]
}

// Each character is a width as its distance from '0'.
var (
	longBands = [...]string{
		"11111111111111222223333344679;@@@@@@@@@@@",
		"11111111111111222233344456679::::::::::::::::::",
		"111111111122222223333445566778888888888888888888H",
		"111111111122222223333445566778888888888888888888888",
		"1111111111122222222223333444556677899:;<==@@@@@",
		"222222222223333333334444555667789::;<=>?@@@",
		"33333333333334444444555566677899:;<=>?@D",
	}
	shortBands = [...]string{"111111222479", "11111222333444", "111111122233445", "111111112233455", "111111122223455"}
)

// An aacRawBlockScanner reads raw_data_blocks of AAC Main or LC with 1024 samples.
type aacRawBlockScanner struct {
	BitReader
	rateIndex byte
	isInvalid bool

	// from the last ics_info
	isShort bool
	bands   string // widths of the bands in use
	groups  []int  // number of windows in each window group
}

// scanBlock returns the size and the channel elements of the raw_data_block at the start of b. The size is 0 if the
// block is invalid, or uses coupling channels, gain control or long-term prediction.
func (a ADTSConfig) scanBlock(b []byte) (size int, elements aacChannelElements) {
	s := aacRawBlockScanner{BitReader: BitReader{Data: b}, rateIndex: a.rateIndex}
	var found []byte
	for !s.isInvalid && !s.Overrun() {
		switch id := s.Read(3); id {
		case idSCE, idLFE, idCPE:
			found = append(found, byte(id<<4|s.Read(4)))
			s.skipChannels(id == idCPE)
		case idDSE:
			s.Pos += 4
			isAligned, n := s.Flag(), s.Read(8)
			if n == 255 {
				n += s.Read(8)
			}
			if s.Pos += 8 * n; isAligned {
				s.align(0)
			}
		case idPCE:
			readPCE(&s.BitReader, 0)
		case idFIL:
			n := s.Read(4)
			if n == 15 {
				n += s.Read(8) - 1
			}
			s.Pos += 8 * n
		case idCCE:
			s.isInvalid = true
		case idEND:
			return (s.Pos + 7) / 8, aacChannelElements(found)
		}
	}
	return 0, ""
}

// skipChannels skips a single_channel_element or a channel_pair_element after its tag.
func (s *aacRawBlockScanner) skipChannels(isPair bool) {
	hasCommonWindow := isPair && s.Flag()
	if hasCommonWindow {
		if s.readICSInfo(); s.Read(2) == 1 { // ms_mask_present
			s.Pos += len(s.groups) * len(s.bands)
		}
	}
	if s.skipChannel(hasCommonWindow); isPair {
		s.skipChannel(hasCommonWindow)
	}
}

func (s *aacRawBlockScanner) readICSInfo() {
	const eightShortSequence = 2
	s.isShort, s.groups = s.Read(4)>>1&3 == eightShortSequence, append(s.groups[:0], 1)
	all, n := bandWidths(s.rateIndex, s.isShort), s.readByWindow(6, 4)
	s.bands, s.isInvalid = all[:min(n, len(all))], s.isInvalid || n > len(all)
	if s.isShort {
		for range 7 {
			if !s.Flag() {
				s.groups = append(s.groups, 0)
			}
			s.groups[len(s.groups)-1]++
		}
	} else if s.Flag() { // prediction, in AAC Main
		if s.Flag() {
			s.Pos += 5
		}
		s.Pos += min(n, [...]int{33, 33, 38, 40, 40, 40, 41, 41, 37, 37, 37, 34, 34}[s.rateIndex])
	}
}

// readByWindow reads a field whose width differs between long and short windows.
func (s *aacRawBlockScanner) readByWindow(long, short int) int {
	if s.isShort {
		return s.Read(short)
	}
	return s.Read(long)
}

// skipChannel skips an individual_channel_stream.
func (s *aacRawBlockScanner) skipChannel(hasCommonWindow bool) {
	if s.Pos += 8; !hasCommonWindow { // global_gain
		s.readICSInfo()
	}
	codebooks, hasNoise := s.readSections(), false
	for _, c := range codebooks {
		if c == noiseCodebook && !hasNoise {
			s.Pos, hasNoise = s.Pos+9, true
		} else if c != 0 {
			scalefactorCode.read(&s.BitReader)
		}
	}
	if s.Flag() {
		pulses := s.Read(2) + 1
		s.Pos += 6 + 9*pulses
	}
	if s.Flag() {
		s.skipTNS()
	}
	if s.Flag() { // gain control
		s.isInvalid = true
	}
	for i, c := range codebooks {
		if c > 0 && c <= escapeCodebook {
			s.skipSpectrum(c, s.groups[i/len(s.bands)]*int(s.bands[i%len(s.bands)]-'0'))
		}
	}
}

// readSections reads section_data, and returns the codebook of each band in each window group.
func (s *aacRawBlockScanner) readSections() (codebooks []byte) {
	escape := 31
	if s.isShort {
		escape = 7
	}
	for group := range s.groups {
		for end := (group + 1) * len(s.bands); len(codebooks) < end; {
			c, n := byte(s.Read(4)), 0
			for more := escape; more == escape; n += more {
				more = s.readByWindow(5, 3)
			}
			if s.Overrun() || len(codebooks)+n > end {
				s.isInvalid = true
				return nil
			}
			for range n {
				codebooks = append(codebooks, c)
			}
		}
	}
	return codebooks
}

func (s *aacRawBlockScanner) skipTNS() {
	windows := 1
	if s.isShort {
		windows = 8
	}
	for range windows {
		filters := s.readByWindow(2, 1)
		resolution := 3 + s.Read(min(filters, 1))
		for range filters {
			s.readByWindow(6, 4) // length
			if order := s.readByWindow(5, 3); order > 0 {
				compress := s.Read(2) & 1
				s.Pos += order * (resolution - compress)
			}
		}
	}
}

// skipSpectrum skips spectral values, given in units of four.
func (s *aacRawBlockScanner) skipSpectrum(codebook byte, codewords int) {
	if codebook >= firstPairCodebook {
		codewords *= 2
	}
	h := &spectrumCodes[codebook]
	for ; codewords > 0 && !s.Overrun(); codewords-- {
		rank := h.read(&s.BitReader)
		if h.signs == "" {
			continue
		}
		signs, escapes := int(h.signs[rank]-'0'), 0
		if codebook == escapeCodebook {
			signs, escapes = signs%3, signs/3
		}
		for s.Pos += signs; escapes > 0; escapes-- {
			width := 4
			for s.Flag() {
				width++
			}
			s.Pos += width
		}
	}
}
