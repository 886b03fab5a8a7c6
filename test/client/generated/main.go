// This program uses the client that oapi-codegen generates from /openapi.json, and prints what it sees.
// Its argument is the URL of a node.
package main

import (
	"context"
	"encoding/base64"
	"fmt"
	"os"
	"slices"
	"strings"

	"anneal/generated/anneal"
)

const bucket, key = "carts", "ada/tea time"

func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

func main() {
	ctx := context.Background()
	client := must(anneal.NewClientWithResponses(os.Args[1]))
	put := func(value string, seen *string) {
		params := &anneal.PutKeyParams{CausalContext: seen}
		written := must(client.PutKeyWithBodyWithResponse(ctx, bucket, key, params, "text/plain", strings.NewReader(value)))
		fmt.Println("put", written.StatusCode())
	}
	get := func() *anneal.GetKeyResponse {
		return must(client.GetKeyWithResponse(ctx, bucket, key, nil))
	}

	put("milk", nil)
	fmt.Println("get", string(get().Body))

	// A write without a context replaces nothing, so the key gets siblings.
	put("tea", nil)
	conflict := get()
	var items []string
	for _, sibling := range conflict.JSON300.Siblings {
		items = append(items, string(must(base64.StdEncoding.DecodeString(sibling.Value))))
	}
	slices.Sort(items)
	fmt.Println("siblings", items)

	put(strings.Join(items, ","), conflict.Headers300.CausalContext)
	merged := get()
	fmt.Println("get", string(merged.Body))

	params := &anneal.DeleteKeyParams{CausalContext: merged.Headers200.CausalContext}
	fmt.Println("delete", must(client.DeleteKeyWithResponse(ctx, bucket, key, params)).StatusCode())
	fmt.Println("get", get().ApplicationproblemJSON404.Code)
	fmt.Println("head", must(client.HeadKeyWithResponse(ctx, bucket, key, nil)).StatusCode())
}
