/**
 * The type `Whole`, provided that `Names` lists all its fields. It is for code that handles each field by hand, such as a
 * shortcut or a checksum. When a field is added, that code fails to compile until someone has considered the field.
 */
export type AllFields<Whole, Names extends keyof Whole> = Whole &
  Record<`unlisted field: ${Exclude<keyof Whole, Names> & string}`, never>
