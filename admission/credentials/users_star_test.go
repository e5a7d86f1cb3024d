package credentials

import (
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy/proxytest"
)

func TestStarInAUsersPathGetsAWarning(t *testing.T) {
	const hash = ":weir:0123456789abcdef0123456789abcdef"
	file := proxytest.File(t, "users", []byte("a"+hash+" path=/cam/\nb"+hash+" path=/cam/*\nc"+hash+" publish=/*\n"))
	core, logs := observer.New(zap.WarnLevel)
	_, err := newUserStore(&Options{Users: file, Realm: "weir"}, func() {}, zap.New(core))
	proxytest.Must(t, err)
	if logs.FilterField(zap.Ints("lines", []int{2, 3})).Len() != 1 {
		t.Errorf("the log has %v", logs.All())
	}
}
