// Package resp is a small Redis client that never repeats a command and never hides what became of it.
package resp

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"
)

// Error is an error reply of a server.
type Error string

func (e Error) Error() string { return string(e) }

// Code is the first word, by which clients tell errors apart.
func (e Error) Code() string {
	code, _, _ := strings.Cut(string(e), " ")
	return code
}

// Conn is one connection. Its replies are string, int64, nil, []any or Error.
type Conn struct {
	conn    net.Conn
	reader  *bufio.Reader
	timeout time.Duration
}

// Dial connects; the timeout holds for that and for each reply.
func Dial(address string, timeout time.Duration) (*Conn, error) {
	conn, err := net.DialTimeout("tcp", address, timeout)
	if err != nil {
		return nil, err
	}
	return &Conn{conn: conn, reader: bufio.NewReader(conn), timeout: timeout}, nil
}

// Close breaks the connection off.
func (c *Conn) Close() { _ = c.conn.Close() }

// Call sends a command and waits for its reply. An error reply is returned as an Error. After any other error nobody
// knows what became of the command, and the connection is of no use any more.
func (c *Conn) Call(args ...any) (any, error) {
	if err := c.Send(args...); err != nil {
		return nil, err
	}
	reply, err := c.Receive(c.timeout)
	if refusal, is := reply.(Error); is && err == nil {
		return nil, refusal
	}
	return reply, err
}

// Send sends a command, whose reply is left to Receive.
func (c *Conn) Send(args ...any) error {
	return c.send([][]any{args})
}

// Pipeline sends commands in one write, and returns their replies. An error reply is a value here.
func (c *Conn) Pipeline(commands [][]any) ([]any, error) {
	replies := make([]any, len(commands))
	err := c.send(commands)
	for i := 0; i < len(replies) && err == nil; i++ {
		replies[i], err = c.Receive(c.timeout)
	}
	return replies, err
}

func (c *Conn) send(commands [][]any) error {
	var text strings.Builder
	for _, args := range commands {
		fmt.Fprintf(&text, "*%d\r\n", len(args))
		for _, arg := range args {
			word := fmt.Sprint(arg)
			fmt.Fprintf(&text, "$%d\r\n%s\r\n", len(word), word)
		}
	}
	if err := c.conn.SetWriteDeadline(time.Now().Add(c.timeout)); err != nil {
		return err
	}
	_, err := io.WriteString(c.conn, text.String())
	return err
}

// Receive reads the next reply or message. An error reply is a value here.
func (c *Conn) Receive(timeout time.Duration) (any, error) {
	if err := c.conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return nil, err
	}
	return c.read()
}

func (c *Conn) read() (any, error) {
	line, err := c.reader.ReadString('\n')
	if err != nil {
		return nil, err
	}
	line = strings.TrimSuffix(line, "\r\n")
	if line == "" {
		return nil, errors.New("an empty line instead of a reply")
	}
	kind, rest := line[0], line[1:]
	switch kind {
	case '+':
		return rest, nil
	case '-':
		return Error(rest), nil
	case ':':
		return strconv.ParseInt(rest, 10, 64)
	case '$', '*':
		size, err := strconv.Atoi(rest)
		if err != nil || size < 0 {
			return nil, err
		}
		if kind == '$' {
			return c.readBytes(size)
		}
		items := make([]any, size)
		for i := range items {
			if items[i], err = c.read(); err != nil {
				return nil, err
			}
		}
		return items, nil
	}
	return nil, fmt.Errorf("no reply of RESP2: %q", line)
}

func (c *Conn) readBytes(size int) (any, error) {
	text := make([]byte, size+2)
	if _, err := io.ReadFull(c.reader, text); err != nil {
		return nil, err
	}
	return string(text[:size]), nil
}

// Fields makes a map of a reply of names and values.
func Fields(reply any) map[string]string {
	fields := map[string]string{}
	items, _ := reply.([]any)
	for i := 0; i+1 < len(items); i += 2 {
		fields[fmt.Sprint(items[i])] = fmt.Sprint(items[i+1])
	}
	return fields
}
