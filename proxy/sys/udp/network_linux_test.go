//go:build !portable

package udp

import (
	"os"
	"strconv"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestWarnsIfBuffersCapped(t *testing.T) {
	text, err := os.ReadFile("/proc/sys/net/core/wmem_max")
	if err != nil {
		t.Skip(err)
	}
	limit, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	for size, want := range map[int]int{64 << 10: 0, limit + 4096: 1} {
		core, logs := observer.New(zap.WarnLevel)
		if warnIfCapped(zap.New(core), size); logs.Len() != want {
			t.Errorf("%d bytes with a limit of %d: %d warnings, want %d", size, limit, logs.Len(), want)
		}
	}
}
