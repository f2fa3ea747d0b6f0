package qwerq

import (
	"bufio"
	"crypto/tls"
	"encoding/pem"
	"io"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// overTLS has the broker speak TLS. It gives the file with its certificate, which is for 127.0.0.1 and example.com.
func (b *scripted) overTLS() string {
	b.t.Helper()
	lender := httptest.NewTLSServer(nil)
	defer lender.Close()
	b.listener = tls.NewListener(b.listener, &tls.Config{Certificates: lender.TLS.Certificates})
	// As Notepad saves it.
	text := append([]byte("\ufeff"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: lender.Certificate().Raw})...)
	file := filepath.Join(b.t.TempDir(), "ca.pem")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		b.t.Fatal(err)
	}
	return file
}

func TestAnAddressForTLSHasTheClientSpeakIt(t *testing.T) {
	b := newScripted(t)
	t.Setenv("QWERQ_TLS_CA", b.overTLS())
	go b.greetAll()
	for _, address := range []string{"qwerqs://" + b.address(), "qwerqs://" + b.address() + "/," + b.address()} {
		c, err := Dial(ctx, address)
		if err != nil {
			t.Fatalf("%s: %v", address, err)
		}
		c.kill()
	}
}

// greetAll answers the HELLO of every connection. A client with several addresses gives up a slow
// handshake, and connects again.
func (b *scripted) greetAll() {
	for {
		conn, err := b.listener.Accept()
		if err != nil {
			return
		}
		go func() {
			defer conn.Close()
			if _, err := readFrame(bufio.NewReader(conn), maxFrameBytesDefault); err == nil {
				conn.Write(appendFrame(nil, opHelloAck, 0, marshal(&b.ack)))
				io.Copy(io.Discard, conn)
			}
		}()
	}
}

func TestACertificateThatIsNotTrustedIsToldWithAReasonAndARemedy(t *testing.T) {
	b := newScripted(t)
	file := b.overTLS()
	for _, c := range []struct {
		name, ca string
		config   *tls.Config
		said     []string
	}{
		{"unknown", "", nil, []string{"127.0.0.1", "unknown authority", "QWERQ_TLS_CA"}},
		{"foreign", file, &tls.Config{ServerName: "broker.test"}, []string{"broker.test", "example.com", "WithTLS"}},
		{"no file", file + ".gone", nil, []string{"QWERQ_TLS_CA", "no such file"}},
	} {
		t.Setenv("QWERQ_TLS_CA", c.ca)
		done := in(func() error { _, err := Dial(ctx, b.address(), WithTLS(c.config)); return err })
		p := b.acceptBare()
		// It makes the handshake, as far as that goes.
		p.conn.Read(make([]byte, 1))
		p.conn.Close()
		err := <-done
		for _, said := range c.said {
			if err == nil || !strings.Contains(err.Error(), said) {
				t.Errorf("%s: %q is not in %v", c.name, said, err)
			}
		}
	}
}

func TestABrokerWithoutTLSIsToldApart(t *testing.T) {
	b := newScripted(t)
	done := in(func() error { _, err := Dial(ctx, "qwerqs://"+b.address()); return err })
	p := b.acceptBare()
	p.send(opError, 0, ErrUnnegotiatedFlag.toWire("flags"))
	p.conn.Close()
	if err := <-done; err == nil || !strings.Contains(err.Error(), "does not speak TLS") {
		t.Error(err)
	}
}

func TestACAFileLoadsAsEditorsSaveItAndNoDamagedCertificateIsSkipped(t *testing.T) {
	lender := httptest.NewTLSServer(nil)
	defer lender.Close()
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: lender.Certificate().Raw}))
	for _, c := range []struct{ name, text, refusal string }{
		{"CRLF", strings.ReplaceAll(ca, "\n", "\r\n"), ""},
		{"bundle", "\ufeff" + ca + "\nDie Behörde:\n\ufeff" + ca, ""},
		{"comment", "# " + strings.ReplaceAll(ca, "\n", "\n# ") + "\n" + ca, ""},
		{"empty", "", "has no certificate"},
		{"UTF-16", ca + strings.Join(strings.Split(ca, ""), "\x00"), "is not in UTF-8"},
		{"no end", ca + ca[:200], "damaged"},
		{"no beginning", ca + ca[28:], "damaged"},
		{"lost line", ca + ca[:93] + ca[158:], "damaged"},
	} {
		file := filepath.Join(t.TempDir(), "ca.pem")
		if err := os.WriteFile(file, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := readCAs(file)
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}
