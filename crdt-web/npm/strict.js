// This import only changes types: see `strict.d.ts`.

export {};
