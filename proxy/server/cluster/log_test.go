package cluster

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"
)

func TestMemberlistLogger(t *testing.T) {
	core, logs := observer.New(zap.DebugLevel)
	l := newMemberlistLogger(zap.New(core), new(udpFailures))
	f := func(line string, level zapcore.Level, want string) {
		t.Helper()
		l.Printf("%s", line)
		all := logs.TakeAll()
		if len(all) != 1 || all[0].Level != level || all[0].ContextMap()["said"] != want {
			t.Errorf("%q is logged as %+v, want %v %q", line, all, level, want)
		}
	}
	f("[DEBUG] memberlist: Stream connection from=127.0.0.1:1", zap.DebugLevel, "Stream connection from=127.0.0.1:1")
	f("[INFO] memberlist: Suspect a has failed", zap.InfoLevel, "Suspect a has failed")
	f("[WARN] memberlist: Refuting", zap.WarnLevel, "Refuting")
	f("[ERR] memberlist: Too many pending push/pull requests", zap.WarnLevel, "Too many pending push/pull requests")
	f("Err: something", zap.WarnLevel, "Err: something")
	f("[odd", zap.WarnLevel, "[odd")
	f("[ERR] memberlist: "+strings.Repeat("x", 1000), zap.WarnLevel, strings.Repeat("x", maxLogLine))

	// An error per packet must not flood the log.
	for range 1000 {
		l.Print("[ERR] memberlist: failed to receive: EOF")
	}
	if n := logs.Len(); n > 30 {
		t.Errorf("%d of 1000 lines at once", n)
	}
}

func TestKeyMismatchIsLoggedOncePerMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.InfoLevel)
		l := newMemberlistLogger(zap.New(core), new(udpFailures))
		for range 70 {
			l.Print("[ERR] memberlist: Decrypt packet failed: No installed keys could decrypt the message " +
				"from=10.0.0.2:7946")
			l.Print("[DEBUG] memberlist: Failed to join 10.0.0.1:7946: remote state is encrypted and encryption is " +
				"not configured")
			time.Sleep(time.Second)
		}
		all := logs.TakeAll()
		if len(all) != 2 || !strings.Contains(all[0].Message, "same -cluster.key-file") ||
			!strings.Contains(all[0].ContextMap()["said"].(string), "10.0.0.2") {
			t.Errorf("logged in 70 s: %+v, want the cause, twice", all)
		}
	})
}
