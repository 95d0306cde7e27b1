/** A difference from the model. A shrunk program must fail with the same `kind`. */
export class Fault extends Error {
  constructor(kind, details) {
    super(`${kind}: ${details}`);
    this.kind = kind;
  }
}
