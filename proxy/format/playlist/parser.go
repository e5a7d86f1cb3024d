package playlist

import (
	"slices"
	"sync"
)

// maxRecent is how many results a Parser keeps. The readers of one response follow each other at once, so few suffice.
const maxRecent = 8

// A Parser parses a text once for several readers: the balancer, the cache and admission control all read a manifest on
// its way to a viewer. It keeps the results for its latest texts, which have up to MaxSize bytes together.
//
// The results are shared, and must not be modified. The zero value is ready for concurrent use, and a nil Parser keeps
// nothing.
type Parser struct {
	mu     sync.Mutex
	recent []*parsedText // newest last
	size   int           // of their texts
}

// A parsedText is the result of ReadHLS or ReadMPD.
type parsedText struct {
	text string // for HLS, the normalized one
	hls  *HLS
	dash *DASH
}

// ReadHLS is like the function ReadHLS.
func (p *Parser) ReadHLS(text []byte) (*HLS, error) {
	if !mayBeHLS(text) {
		return nil, ErrNotHLS
	}
	text = normalizeText(text)
	if known := p.find(text); known != nil && known.hls != nil {
		return known.hls, nil
	}
	lines := string(text)
	h, err := parseHLS(lines, "", nil)
	if err == nil {
		p.keep(&parsedText{text: lines, hls: h})
	}
	return h, err
}

// ReadMPD is like the function ReadMPD.
func (p *Parser) ReadMPD(text []byte) (*DASH, error) {
	if known := p.find(text); known != nil && known.dash != nil {
		return known.dash, nil
	}
	d, err := ReadMPD(text)
	if err == nil {
		p.keep(&parsedText{text: string(text), dash: d})
	}
	return d, err
}

func (p *Parser) find(text []byte) *parsedText {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, known := range slices.Backward(p.recent) {
		if known.text == string(text) {
			return known
		}
	}
	return nil
}

func (p *Parser) keep(result *parsedText) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.recent = append(p.recent, result)
	p.size += len(result.text)
	for len(p.recent) > maxRecent || p.size > MaxSize {
		p.size -= len(p.recent[0].text)
		p.recent = slices.Delete(p.recent, 0, 1)
	}
}
