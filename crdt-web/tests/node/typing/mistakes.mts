// The compiler finds these mistakes at fixed paths.

import { useValue } from "crdt-web/react";
import { type Card, doc, takes } from "./board.mjs";

// @ts-expect-error: wrong field
doc.get("/draft/titel");
// @ts-expect-error: wrong value
doc.at("/draft").set("/title", 1);
// @ts-expect-error: wrong value
doc.items("/list")[0].insert("/tags", 1);
// @ts-expect-error: wrong result
takes<number>(doc.get("/draft/title"));
// @ts-expect-error: the value can be missing
takes<Card>(doc.at("/draft").value);
// @ts-expect-error: the value can be missing
takes<Card>(useValue(doc, "/draft"));
