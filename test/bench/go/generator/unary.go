package main

import (
	"crypto/rand"
	"fmt"
	"io"
	"log"
	"net/http"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"
)

const lockService = "/holdfast.v1.LockService/"

// The field numbers that AcquireRequest and ReleaseRequest share.
const namesField, keyField = 1, 3

// unaryGrpc calls LockService by gRPC. It sends all fields as unknown fields, and so needs no generated code.
// It does not wait for a lock.
func unaryGrpc(target string) lockClient {
	connection := must(grpc.NewClient(target, grpc.WithTransportCredentials(insecure.NewCredentials())))
	call := func(method string, fields []byte) {
		request, response := &emptypb.Empty{}, &emptypb.Empty{}
		request.ProtoReflect().SetUnknown(fields)
		check(connection.Invoke(background, lockService+method, request, response))
	}
	return lockClient{close: func() { check(connection.Close()) }, lockAndUnlock: func(name string, hold func()) {
		lock := protowire.AppendString(protowire.AppendTag(nil, namesField, protowire.BytesType), name)
		lock = protowire.AppendString(protowire.AppendTag(lock, keyField, protowire.BytesType), rand.Text())
		call("Acquire", lock)
		hold()
		call("Release", lock)
	}}
}

// unaryHTTP calls LockService by HTTP/1.1 with JSON, on a connection that stays open. It does not wait for a lock.
func unaryHTTP(target string) lockClient {
	client := &http.Client{Transport: &http.Transport{}}
	base := strings.TrimSuffix(target, "/") + lockService
	call := func(method, request string) {
		response := must(client.Post(base+method, "application/json", strings.NewReader(request)))
		body := must(io.ReadAll(response.Body))
		check(response.Body.Close())
		if response.StatusCode != http.StatusOK {
			log.Fatalf("%s failed with %s: %s", method, response.Status, body)
		}
	}
	return lockClient{close: client.CloseIdleConnections, lockAndUnlock: func(name string, hold func()) {
		request := fmt.Sprintf(`{"names":[%q],"key":%q}`, name, rand.Text())
		call("Acquire", request)
		hold()
		call("Release", request)
	}}
}
