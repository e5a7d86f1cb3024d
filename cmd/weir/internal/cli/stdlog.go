package cli

import (
	"strings"
	"time"

	"go.uber.org/zap"
	"golang.org/x/time/rate"
)

// longestLine bounds what a library may say at once, in bytes.
const maxMessageLength = 300

// A standardLog takes the lines of Go's standard log to zap. Libraries write there who were given no
// logger: net/http above all, which quotes what an origin has sent.
type stdLogWriter struct {
	log     *zap.Logger
	sampler rate.Sometimes // an origin may cause many lines
}

func newStdLogWriter(l *zap.Logger) *stdLogWriter {
	return &stdLogWriter{log: l.Named("go"), sampler: rate.Sometimes{First: 10, Interval: time.Second}}
}

// Write implements io.Writer for one message.
func (s *stdLogWriter) Write(b []byte) (int, error) {
	s.sampler.Do(func() { s.log.Warn("a library complains", zap.String("said", stripQuoted(string(b)))) })
	return len(b), nil
}

// unquoted is one line of a message, up to where it quotes somebody.
func stripQuoted(text string) string {
	text, _, _ = strings.Cut(text, `"`)
	text = strings.Join(strings.Fields(text), " ")
	return text[:min(len(text), maxMessageLength)]
}
