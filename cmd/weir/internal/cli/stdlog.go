package cli

import (
	"strings"
	"time"

	"go.uber.org/zap"
	"golang.org/x/time/rate"
)

// longestLine bounds what a library may say at once, in bytes.
const longestLine = 300

// A standardLog takes the lines of Go's standard log to zap. Libraries write there who were given no
// logger: net/http above all, which quotes what an origin has sent.
type standardLog struct {
	log  *zap.Logger
	some rate.Sometimes // an origin may cause many lines
}

func newStandardLog(l *zap.Logger) *standardLog {
	return &standardLog{log: l.Named("go"), some: rate.Sometimes{First: 10, Interval: time.Second}}
}

// Write implements io.Writer for one message.
func (s *standardLog) Write(b []byte) (int, error) {
	s.some.Do(func() { s.log.Warn("a library complains", zap.String("said", unquoted(string(b)))) })
	return len(b), nil
}

// unquoted is one line of a message, up to where it quotes somebody.
func unquoted(text string) string {
	text, _, _ = strings.Cut(text, `"`)
	text = strings.Join(strings.Fields(text), " ")
	return text[:min(len(text), longestLine)]
}
