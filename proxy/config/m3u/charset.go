package m3u

import (
	"bufio"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
)

// maxFileScore limits the weight of a file's score against that of a line, which counts twice. Lists are often joined
// from several, so a long word in the other script still decides for its own line.
const maxFileScore = 5

// A charsetGuess chooses between Windows-1251 and Windows-1252 for a file. A short name alone could be either.
type charsetGuess struct {
	score          int // see cyrillicScore
	hasLookedAhead bool
}

// next returns the code page of a line that is not UTF-8. The first call also looks at the lines that follow in rest.
func (g *charsetGuess) next(line string, rest *bufio.Reader) *charmap.Charmap {
	if !g.hasLookedAhead {
		g.hasLookedAhead = true
		ahead, _ := rest.Peek(rest.Size()) // the next read repeats the error
		for later := range strings.Lines(string(ahead)) {
			if !utf8.ValidString(later) {
				g.score += cyrillicScore(later)
			}
		}
	}
	own := cyrillicScore(line)
	g.score += own
	if min(max(g.score, -maxFileScore), maxFileScore)+2*own > 0 {
		return charmap.Windows1251
	}
	return charmap.Windows1252
}

// cyrillicScore is positive for Cyrillic, whose words consist of high bytes, and negative for Western text, whose
// accented letters stand next to ASCII ones. Each pair of adjacent letters counts once.
func cyrillicScore(text string) (score int) {
	for i := 1; i < len(text); i++ {
		low, high := min(text[i-1], text[i]), max(text[i-1], text[i])
		lower := low | 0x20
		switch {
		case high < firstHighLetter:
		case low >= firstHighLetter:
			score++
		case 'a' <= lower && lower <= 'z':
			score--
		}
	}
	return score
}

// firstHighLetter is where the letters begin in both code pages.
const firstHighLetter = 0xc0
