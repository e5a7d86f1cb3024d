package radio

import (
	"strings"
	"unicode/utf8"
)

// A NowPlayingTitle is an immutable now-playing title.
type NowPlayingTitle struct {
	Text  string
	block []byte // ICY metadata block: its length in units of 16 bytes, then the padded text
}

// maxTitleBytes is the length at which titles are truncated. An ICY metadata block holds 4080 bytes, and
// newNowPlayingTitle may replace a one-byte quote with a three-byte one.
const maxTitleBytes = 1024

func newNowPlayingTitle(text string) *NowPlayingTitle {
	if text == "" {
		return &NowPlayingTitle{}
	}
	// ICY has no escaping. Players end the title at the first "';", so replace the quote in that sequence.
	block := "StreamTitle='" + strings.ReplaceAll(truncateTitle(text), "';", "’;") + "';"
	n := (len(block) + 15) / 16
	t := &NowPlayingTitle{Text: text, block: make([]byte, 1+16*n)}
	t.block[0] = byte(n)
	copy(t.block[1:], block)
	return t
}

func truncateTitle(text string) string {
	end := min(len(text), maxTitleBytes)
	for end < len(text) && end > 0 && !utf8.RuneStart(text[end]) { // do not split a UTF-8 sequence
		end--
	}
	return text[:end]
}

// An ICYInterleaver inserts ICY metadata blocks into one viewer's audio.
type ICYInterleaver struct {
	Every int // audio bytes between blocks (icy-metaint); 0 disables metadata

	since     int // audio bytes since the last block
	lastTitle *NowPlayingTitle
}

// Due reports whether a metadata block falls within the next n bytes of audio.
func (m *ICYInterleaver) Due(n int) bool { return m.Every > 0 && m.since+n >= m.Every }

// Append appends audio to to, with the metadata blocks that are due. All of the viewer's audio must go through Append
// or Pass.
func (m *ICYInterleaver) Append(to, audio []byte, t *NowPlayingTitle) []byte {
	for m.Due(len(audio)) {
		n := m.Every - m.since
		to = append(append(to, audio[:n]...), m.nextBlock(t)...)
		audio, m.since = audio[n:], 0
	}
	return append(to, m.Pass(audio)...)
}

// Pass counts audio and returns it unchanged. Use it instead of Append, to avoid a copy, when Due is false.
func (m *ICYInterleaver) Pass(audio []byte) []byte {
	m.since += len(audio)
	return audio
}

var unchangedBlock = []byte{0}

func (m *ICYInterleaver) nextBlock(t *NowPlayingTitle) []byte {
	if m.lastTitle == t || len(t.block) == 0 && m.lastTitle == nil {
		return unchangedBlock
	}
	if m.lastTitle = t; len(t.block) == 0 {
		return emptyTitleBlock
	}
	return t.block
}

// emptyTitleBlock is the metadata block that clears the title.
var emptyTitleBlock = append([]byte{1}, "StreamTitle='';\x00"...)
