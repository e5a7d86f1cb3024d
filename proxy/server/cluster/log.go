package cluster

import (
	"log"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"golang.org/x/time/rate"
)

// maxLogLine limits a memberlist log line, in bytes. Some lines quote network input.
const maxLogLine = 300

// A memberlistLogger forwards memberlist's log to zap. Above debug level it allows five lines per second, because any
// sender can cause one line per packet.
type memberlistLogger struct {
	log        *zap.Logger
	limit      *rate.Limiter
	skipped    atomic.Int64
	keyWarning rate.Sometimes // limits the warning about mismatched keys
	udp        *udpFailures
}

func newMemberlistLogger(l *zap.Logger, udp *udpFailures) *log.Logger {
	return log.New(&memberlistLogger{log: l, limit: rate.NewLimiter(5, 20), udp: udp,
		keyWarning: rate.Sometimes{Interval: time.Minute}}, "", 0)
}

// memberlistLevels maps memberlist's log levels to zap's. Its errors concern other nodes and the network, so they are
// only warnings here.
var memberlistLevels = map[string]zapcore.Level{
	"DEBUG": zap.DebugLevel, "INFO": zap.InfoLevel, "WARN": zap.WarnLevel, "ERR": zap.WarnLevel, "ERROR": zap.WarnLevel,
}

// Write implements [io.Writer]. b is one log line.
func (m *memberlistLogger) Write(b []byte) (int, error) {
	level, text := parseLine(string(b))
	if strings.Contains(text, "crypt") { // logged on both sides for every packet with another key
		level = zap.DebugLevel
		m.keyWarning.Do(func() {
			m.log.Warn("a node uses different keys; give all nodes the same -cluster.key-file",
				zap.String("said", text))
		})
	}
	if instance, ok := parseUDPFailure(text); ok { // logged for every probe
		level = zap.DebugLevel
		if m.udp.record(instance, time.Now()) {
			m.log.Warn(udpBlockedMessage(instance))
		}
	}
	if strings.Contains(text, net.ErrClosed.Error()) { // its timers may still fire after the node has left
		level = zap.DebugLevel
	}
	entry := m.log.Check(level, "memberlist")
	switch {
	case entry == nil:
	case level > zap.DebugLevel && !m.limit.Allow():
		m.skipped.Add(1)
	default:
		fields := []zap.Field{zap.String("said", text)}
		if n := m.skipped.Swap(0); n > 0 {
			fields = append(fields, zap.Int64("lines_left_out", n))
		}
		entry.Write(fields...)
	}
	return len(b), nil
}

// parseLine splits a line such as "[WARN] memberlist: text" into level and text.
func parseLine(line string) (zapcore.Level, string) {
	level := zap.WarnLevel
	text := strings.TrimSpace(line)
	if name, rest, ok := strings.Cut(strings.TrimPrefix(text, "["), "]"); ok {
		if l, ok := memberlistLevels[name]; ok {
			level, text = l, strings.TrimSpace(rest)
		}
	}
	text = strings.TrimPrefix(text, "memberlist: ")
	return level, text[:min(len(text), maxLogLine)]
}
