// Converts between sizes in bytes and the values of form fields in GB.

const GB = 1e9;

/** Return a field's value for `size`, rounded to three digits or to whole GB. */
export const toGigabytes = (size) => (size >= 100 * GB ? Math.round(size / GB) : Number((size / GB).toPrecision(3)));

/** Return the size that a field's value means. If the user did not edit it, that is exactly `before`. */
export const fromGigabytes = (value, before) =>
  before && Number(value) === toGigabytes(before) ? before : Math.round(Number(value) * GB);
