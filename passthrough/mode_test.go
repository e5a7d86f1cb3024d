package passthrough

import (
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

func TestMode(t *testing.T) {
	proxytest.TestMode(t, func(env proxy.Env) (proxy.Mode, error) {
		return New(Options{
			UDP: "21000-21999", FlushInterval: 5 * time.Millisecond, Timeout: 10 * proxytest.Timeout,
			WriteTimeout: 10 * proxytest.Timeout,
		}, builtinEnv(env))
	})
}
