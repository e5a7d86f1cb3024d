package cli

import (
	"strings"
	"time"

	"go.uber.org/zap"
	"golang.org/x/time/rate"
)

// maxMessageLength limits a message from the standard logger, in bytes.
const maxMessageLength = 300

// A stdLogWriter forwards the output of Go's standard logger to zap. Libraries without a logger of their own write
// there, above all net/http, which quotes what origins send.
type stdLogWriter struct {
	log     *zap.Logger
	sampler rate.Sometimes // an origin can cause a flood of messages
}

func newStdLogWriter(l *zap.Logger) *stdLogWriter {
	return &stdLogWriter{log: l.Named("go"), sampler: rate.Sometimes{First: 10, Interval: time.Second}}
}

// Write implements io.Writer. Each call is one message.
func (s *stdLogWriter) Write(b []byte) (int, error) {
	s.sampler.Do(func() { s.log.Warn("warning from a library", zap.String("said", stripQuoted(string(b)))) })
	return len(b), nil
}

// stripQuoted returns text as one line, cut before its first quotation, which may hold an origin's secrets.
func stripQuoted(text string) string {
	text, _, _ = strings.Cut(text, `"`)
	text = strings.Join(strings.Fields(text), " ")
	return text[:min(len(text), maxMessageLength)]
}
