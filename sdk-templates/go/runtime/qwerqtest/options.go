// The queue options that a Broker reads from qwerq.toml.

package qwerqtest

import (
	"cmp"
	"os"
	"os/exec"
	"strconv"
	"strings"
)

// Config applies the max_deliveries, on_failure, delay and unique_until of the qwerq.toml at path, and returns the
// broker. To read the file, it runs qwer-q from the PATH, or the program in QWERQ_BINARY. It fails
// the test if that fails.
func (b *Broker) Config(path string) *Broker {
	b.t.Helper()
	binary := cmp.Or(os.Getenv("QWERQ_BINARY"), "qwer-q")
	command := exec.Command(binary, "apply", "--print-options", "--config="+path)
	var stderr strings.Builder
	command.Stderr = &stderr
	printed, err := command.Output()
	if err != nil {
		const advice = "put qwer-q on the PATH, or set QWERQ_BINARY"
		b.t.Fatalf("qwerqtest: cannot read %s: %v: %s", path, err, cmp.Or(stderr.String(), advice))
	}

	options := declaredOptions{}
	for line := range strings.Lines(string(printed)) {
		if words := strings.SplitN(strings.TrimSpace(line), " ", 3); len(words) == 3 {
			options[[2]string{words[0], words[1]}] = words[2]
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.options = options
	return b
}

// declaredOptions holds values by QUEUE or QUEUE:GROUP, and by their name in wire.proto.
type declaredOptions map[[2]string]string

// get returns the group's value, or else the queue's, or else "".
func (o declaredOptions) get(queue, group, name string) string {
	return cmp.Or(o[[2]string{queue + ":" + group, name}], o[[2]string{queue, name}])
}

// number is like get, and returns 0 for an option that is not declared.
func (o declaredOptions) number(queue, group, name string) uint64 {
	n, _ := strconv.ParseUint(o.get(queue, group, name), 10, 64)
	return n
}

// isLastAttempt reports whether a failure of this attempt is final.
func (o declaredOptions) isLastAttempt(queue, group string, attempt uint32) bool {
	limit := cmp.Or(o.number(queue, group, "max_deliveries"), maxDeliveries)
	return o.get(queue, "", "on_failure") != "retry-forever" && uint64(attempt) >= limit
}
